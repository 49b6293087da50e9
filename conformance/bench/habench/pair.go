// SPDX-License-Identifier: Apache-2.0

// pair.go: runs a master with its slave, puts load on them and tracks the slave's progress.

package habench

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"rocketd/cmd/mqtools/bench"
	"rocketd/compat/fastjson"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
	"rocketd/protocol"
)

type pair struct {
	cluster *target.Cluster
	slave   *target.Server
	values  map[*metric]rounds.Values
}

func startPair(kind target.Kind) (*pair, error) {
	c, err := target.Start(kind, target.Options{
		Broker: benchrun.AsyncFlush(map[string]string{"brokerRole": "SYNC_MASTER"}),
		JVM:    []string{"-Xms" + heap, "-Xmx" + heap, "-XX:MaxDirectMemorySize=1g"},
	})
	if err != nil {
		return nil, err
	}
	p := &pair{cluster: c, values: map[*metric]rounds.Values{}}
	if p.slave, err = c.AddSlave(kind, benchrun.AsyncFlush(nil)); err != nil {
		return p, err
	}
	_, err = p.await()
	return p, err
}

func (p *pair) close() error {
	var err error
	if p.slave != nil {
		err = p.slave.Stop()
	}
	return errors.Join(err, p.cluster.Close(false))
}

func (p *pair) add(f *metric, value float64) {
	rounds.PrintRound(len(p.values[f]), f.name, string(p.cluster.Kind), rounds.Figure(value))
	p.values[f] = append(p.values[f], value)
}

// load runs a `mqtools bench` load against the master.
func (p *pair) load(name string, args ...string) (*bench.Result, error) {
	return benchrun.ResultOf(benchrun.BrokerOf(p.cluster).Load(append([]string{name, "-t", "habench"}, args...)...))
}

// setInSyncReplicas sets how many replicas must have a message before it is acknowledged.
func (p *pair) setInSyncReplicas(replicas int) error {
	req := protocol.NewRequest[protocol.Empty](protocol.UpdateBrokerConfig, nil)
	req.Body = fmt.Appendf(nil, "inSyncReplicas=%d", replicas)
	resp, err := p.cluster.Request(req)
	if err == nil && resp.Code != protocol.Success {
		err = fmt.Errorf("inSyncReplicas: response code %d: %s", resp.Code, resp.Remark)
	}
	return err
}

// progress is a sample of the slave's and the master's commit log offsets.
type progress struct {
	at         time.Time
	acked, end int64
	connected  bool
}

func (p *pair) sample() (progress, error) {
	now := progress{at: time.Now()}
	resp, err := p.cluster.Request(protocol.NewRequest[protocol.Empty](protocol.GetBrokerHAStatus, nil))
	if err != nil {
		return now, err
	}
	var status protocol.HAStatus
	if err := fastjson.Unmarshal(resp.Body, &status); err != nil {
		return now, err
	}
	now.end = status.MasterCommitLogMaxOffset
	for _, slave := range status.HAConnectionInfo {
		now.acked, now.connected = slave.SlaveAckOffset, true
	}
	return now, nil
}

// await waits until the slave has caught up. It returns the first sample taken after the slave connected.
func (p *pair) await() (first progress, err error) {
	for deadline := time.Now().Add(target.WaitTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		now, err := p.sample()
		switch {
		case err != nil:
			return first, err
		case now.connected && !first.connected:
			first = now
		}
		if now.connected && now.acked == now.end {
			return first, nil
		}
	}
	return first, errors.New("timeout waiting for the slave to catch up")
}

// catchUp starts the slave and returns its replication speed in MB/s.
func (p *pair) catchUp() (float64, error) {
	if err := p.slave.Start(); err != nil {
		return 0, err
	}
	first, err := p.await()
	if err != nil {
		return 0, err
	}
	return float64(first.end-first.acked) / 1e6 / time.Since(first.at).Seconds(), nil
}

// lagWhile samples the slave's progress while load runs at a constant rate. It returns the p99 of the replication lag,
// the age of the oldest byte that the slave lacks, in milliseconds.
func (p *pair) lagWhile(load func() error) (float64, error) {
	ended := make(chan error, 1)
	go func() { ended <- load() }()
	var samples []progress
	for {
		select {
		case err := <-ended:
			return p99Lag(samples), err
		case <-time.After(2 * time.Millisecond):
		}
		now, err := p.sample()
		if err != nil {
			return 0, errors.Join(err, <-ended)
		}
		samples = append(samples, now)
	}
}

// p99Lag converts the samples to lag times. It ignores those taken before and after the load.
func p99Lag(samples []progress) float64 {
	if len(samples) == 0 {
		return 0
	}
	begin, end := samples[0].end, samples[len(samples)-1].end
	samples = slices.DeleteFunc(samples, func(l progress) bool { return l.end == begin || l.end == end })
	if len(samples) < 2 {
		return 0
	}
	first, last := samples[0], samples[len(samples)-1]
	bytesPerMs := float64(last.end-first.end) / float64(last.at.Sub(first.at).Milliseconds())
	var lags []float64
	for _, l := range samples {
		lags = append(lags, float64(l.end-l.acked)/bytesPerMs)
	}
	slices.Sort(lags)
	return lags[len(lags)*99/100]
}
