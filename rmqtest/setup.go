// SPDX-License-Identifier: Apache-2.0

// setup.go: the options of Start and Run, and the defaults that differ from a production server.

package rmqtest

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker"
	"rocketd/conf/javakeys"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/namesrv"
	"rocketd/store"
)

// Option configures the servers of Start or Run.
type Option func(*optionValues)

type optionValues struct {
	keys         [][2]string // configuration keys and their values
	folder       string      // store directory; if empty, data is kept in memory
	clockStopped bool        // the Broker's clock moves only when the test calls Advance
}

// noOpKeys returns the Java configuration keys that are accepted in run-time updates but have no effect in rocketd.
var noOpKeys = sync.OnceValue(func() []string { return javakeys.Meaningless(broker.Config{}) })

// fixedKeys maps each configuration key that a test cannot set to the explanation for the error message.
var fixedKeys = map[string]string{
	"listenPort":                  "each server gets free ports, which NamesrvAddr and BrokerAddr return",
	"haListenPort":                "each server gets free ports",
	"electionVoters":              "there is one Broker",
	"enableDLegerCommitLog":       "there is one Broker",
	"bindAddress":                 "the servers listen on the loopback interface only",
	"brokerIP1":                   "the servers listen on the loopback interface only",
	"namesrvAddr":                 "the Broker has a NameServer of its own",
	"fetchNameSrvAddrByDnsLookup": "the Broker has a NameServer of its own",
	"resourcesFile":               "use CreateTopic and CreateUser",
	"storePathRootDir":            "use the option Folder",
	"storePathCommitLog":          "use the option Folder",
	"readOnlyCommitLogStorePaths": "use the option Folder",
}

// Config sets a key of broker.conf or namesrv.conf, such as Config("autoCreateTopicEnable", "false").
func Config(key, value string) Option {
	return func(c *optionValues) { c.keys = append(c.keys, [2]string{key, value}) }
}

// Folder stores the Broker's data in a directory, like storePathRootDir in broker.conf. Existing data in it is loaded.
func Folder(path string) Option { return func(c *optionValues) { c.folder = path } }

// StoppedClock makes the Broker's clock move only by Advance, so that a slow test cannot make a message due early.
func StoppedClock() Option { return func(c *optionValues) { c.clockStopped = true } }

type setup struct {
	broker broker.Config
	names  namesrv.Config
	disk   vfs.FS
	time   clockwork.Clock // time source of the Broker's clock: real time, or frozen with StoppedClock
}

func newSetup(options []Option) (*setup, error) {
	var chosen optionValues
	for _, option := range options {
		option(&chosen)
	}
	s := &setup{broker: broker.DefaultConfig(), names: namesrv.DefaultConfig(), time: clockwork.NewRealClock()}
	if chosen.clockStopped {
		s.time = clockwork.NewFakeClockAt(time.Now())
	}
	s.names.BindAddress = loopback
	s.names.KVConfigPath = "/namesrv/kvConfig.json"
	s.broker.BindAddress, s.broker.BrokerIP1 = loopback, loopback
	s.broker.BrokerName = "broker-a"
	s.broker.FlushDiskType = store.AsyncFlush // a test's data need not survive a power loss

	// Disable these timeouts: heartbeats, appends and fsync do not speed up when a test advances the Broker's clock.
	s.broker.ChannelExpiredTimeout, s.broker.SyncFlushTimeout = math.MaxInt32*1000, math.MaxInt32
	s.broker.OSPageCacheBusyTimeout = math.MaxInt32
	s.broker.TimerPrecisionMs = 1 // so that a message is due exactly after its delay, not up to 1 s later

	if chosen.folder == "" {
		s.inMemory()
	} else if err := s.onDisk(chosen.folder); err != nil {
		return nil, err
	}
	for _, key := range chosen.keys {
		if err := s.set(key[0], key[1]); err != nil {
			return nil, err
		}
	}
	const overhead = 1 << 20 // room for properties, names and the end-of-file marker
	s.broker.CommitLogFileSize = max(s.broker.CommitLogFileSize, int64(s.broker.MaxMessageSize)+overhead)
	return s, nil
}

func (s *setup) onDisk(folder string) error {
	root, err := filepath.Abs(folder)
	s.disk, s.broker.StorePathRootDir = vfs.OS, filepath.ToSlash(root)
	return err
}

// inMemory uses small store files, because in-memory files cannot be sparse.
func (s *setup) inMemory() {
	s.disk, s.broker.StorePathRootDir = disk{vfs.NewMem()}, "/store"
	s.broker.CommitLogAllocateStep = 64 << 10
	s.broker.CommitLogFileSize = 0 // newSetup raises it to fit the largest message
	s.broker.ConsumeQueueFileSize = 20 * 1000
	s.broker.MaxHashSlotNum, s.broker.MaxIndexNum = 1000, 4000
	s.broker.MappedFileSizeTimerLog = 64 << 10
}

func (s *setup) set(key, value string) error {
	if reason, ok := fixedKeys[key]; ok {
		return fmt.Errorf("%s cannot be set: %s", key, reason)
	}
	errBroker, errNames := settings.Set(&s.broker, key, value), settings.Set(&s.names, key, value)
	switch {
	case !errors.Is(errBroker, settings.ErrUnknownKey):
		return errBroker
	case !errors.Is(errNames, settings.ErrUnknownKey):
		return errNames
	case slices.Contains(javakeys.Ignored(), key):
		return nil // a Java key that has no effect in rocketd
	}
	if nearest := settings.Nearest(&s.broker, key); nearest != "" {
		return fmt.Errorf("unknown key %s, did you mean %s?", key, nearest)
	}
	return fmt.Errorf("unknown key %s", key)
}
