// SPDX-License-Identifier: Apache-2.0

// side.go: one of the two compared Brokers, which is restarted repeatedly on the same store.

package startbench

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"

	"rocketd/cmd/mqtools/bench"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/target"
)

// process is a running Broker.
type process interface {
	Stop() error
	Kill() error
	PID() int
}

type side struct {
	java    bool
	cluster *target.Cluster
	broker  process // nil: not running
}

func (s *side) name() string {
	if s.java {
		return "Java"
	}
	return "rocketd"
}

// newSide starts a cluster in the directory home, which may already contain a store.
func newSide(java bool, home string) (*side, error) {
	kind, options := target.Binary, target.Options{Home: home, Broker: benchrun.AsyncFlush(nil)}
	if java {
		kind, options.JVM = target.Java, []string{"-Xms" + heap, "-Xmx" + heap, "-XX:MaxDirectMemorySize=1g"}
	}
	c, err := target.Start(kind, options)
	if err != nil {
		return nil, err
	}
	return &side{java: java, cluster: c, broker: c.Broker}, nil
}

// close stops all remaining processes and keeps the directory.
func (s *side) close() error {
	var err error
	if s.broker != nil {
		err = s.broker.Kill()
	}
	return errors.Join(err, s.cluster.Names.Stop())
}

func (s *side) stop() error {
	broker := s.broker
	s.broker = nil
	return broker.Stop()
}

// start launches the Broker, without a launcher script, and returns the seconds until its first accepted send.
func (s *side) start() (float64, error) {
	return benchrun.UntilFirstSend(s.cluster.Broker.Addr, oneTopic, s.launch)
}

func (s *side) launch() error {
	if s.java {
		s.broker = s.cluster.Broker
		return s.cluster.Broker.Start()
	}
	p, err := benchrun.Launch(benchrun.Bin, s.cluster)
	if err != nil {
		return err
	}
	s.broker = p
	return nil
}

// load runs a `mqtools bench` load against the Broker.
func (s *side) load(args ...string) (*bench.Result, error) {
	return benchrun.CleanResultOf(benchrun.Server{Addr: s.cluster.Broker.Addr, PID: s.broker.PID()}.Load(args...))
}

func (s *side) send(args ...string) error {
	_, err := s.load(args...)
	return err
}

// memory returns the Broker's RSS in MB, with and without mapped files.
func (s *side) memory() (all, anonymous float64, err error) {
	r, err := s.load("send", "-n", "1", "-c", "1", "-w", "1", "-t", oneTopic)
	if err != nil {
		return 0, 0, err
	}
	return r.RSSMB, r.RSSAnonMB, nil
}

// dropCaches evicts the store's file contents from the page cache. No process may have the files mapped. Directory
// entries and inodes stay cached.
func (s *side) dropCaches() error {
	store, err := os.Open(s.cluster.StoreDir())
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()                 // read-only
	if err := unix.Syncfs(int(store.Fd())); err != nil { // only clean pages can be dropped
		return err
	}
	return filepath.WalkDir(s.cluster.StoreDir(), func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
}

// copyStore copies a store into the directory home and keeps its files sparse.
func copyStore(store, home string) error {
	if err := os.MkdirAll(home, 0o755); err != nil {
		return err
	}
	if out, err := exec.Command("cp", "-a", "--sparse=always", store, home).CombinedOutput(); err != nil {
		return fmt.Errorf("cp: %w: %s", err, out)
	}
	return nil
}
