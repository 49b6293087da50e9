// SPDX-License-Identifier: Apache-2.0

// differences.go: collects the facts from which `migrate check` and the start report differences from Apache RocketMQ.

package main

import (
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/tools/migrate"
)

// describeBroker returns the facts about the Broker whose configuration o has loaded.
func (o *options) describeBroker(cfg broker.Config, fsys vfs.FS) *migrate.Broker {
	explicit := propertiesOf(o.file)
	for key, source := range o.sources.of {
		if source != memorySource {
			explicit[key], _ = settings.Get(&cfg, key)
		}
	}
	return &migrate.Broker{Config: &cfg, Explicit: explicit, HasProxy: o.hasProxy(), Store: migrate.ReadStore(fsys, cfg.StorePathRootDir)}
}

// collectFacts describes the Broker as the first dry run finds it after the conversion from RocksDB. Later runs bypass
// keys and files.
func (c *migrationCheck) collectFacts(d *dryRun) {
	if c.facts != nil {
		return
	}
	c.facts = c.o.describeBroker(c.cfg, d.fs)
	c.facts.TopicAttributes = migrate.ReadTopicAttributes(d.fs, c.store)
	c.facts.InvalidFilters = migrate.ReadInvalidFilters(d.fs, c.store)
	c.facts.MemoryBytes, c.facts.Networks = vfs.PhysicalMemory(), len(hostNetworks())
	c.facts.MeasureFsync = func() (time.Duration, error) { return migrate.MeasureFsync(clockwork.NewRealClock(), c.logPaths()) }
	for _, dir := range append(c.logPaths(), splitPaths(c.cfg.ReadOnlyCommitLogStorePaths)...) {
		segments, _ := d.fs.List(dir) // the dry run reports an unreadable directory
		for _, segment := range segments {
			if !segment.Dir {
				c.facts.CommitLogBytes += segment.Size
			}
		}
	}
}

func (c *migrationCheck) reportDifferences() {
	c.differences, c.undetectable = migrate.Detected(c.facts), migrate.Undetectable()
}
