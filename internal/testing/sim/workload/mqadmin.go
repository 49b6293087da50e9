// SPDX-License-Identifier: Apache-2.0

// A topic that mqadmin deletes from the whole cluster. Its success must hold for every replica group.

package workload

import (
	"io"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	tool "rocketd/tools/mqadmin"
)

func mqadmin(l *load) {
	kind := entryKind{name: "topic", read: func(c *client, addr, _ string) (int32, bool) { return readTopic(c, addr, l.topic) }}
	var entries []entry
	for _, broker := range l.env.Brokers {
		entries = append(entries, entry{kind, broker, l.topic + "@" + broker})
	}
	l.rounds(func(c *client) {
		for _, e := range entries {
			if queues, ok := e.get(c); ok && queues == 0 {
				c.do(e.op(history.Set, 1), c.master(e.broker), topicRequest(l.topic, 1, ""))
			}
		}
		c.sleep(c.upTo(10 * time.Second))
		var ends []func(response)
		for _, e := range entries {
			ends = append(ends, c.begin(new(e.op(history.Set, 0))))
		}
		r := c.runAdminTool("deleteTopic", "-c", l.env.Cluster, "-t", l.topic)
		for _, end := range ends {
			end(r)
		}
		c.sleep(c.upTo(time.Second, 20*time.Second))
	})
	l.readBack = func(c *client) {
		for _, e := range entries {
			e.get(c)
		}
	}
}

// runAdminTool runs an mqadmin command. One that fails may have changed some of the Brokers.
func (c *client) runAdminTool(args ...string) response {
	var errs strings.Builder
	env := map[string]string{"ROCKETMQ_ACCESS_KEY": c.env.Credentials.AccessKey, "ROCKETMQ_SECRET_KEY": c.env.Credentials.SecretKey}
	setup := tool.Setup{Out: io.Discard, Err: &errs, Env: func(name string) string { return env[name] },
		Clock: clockwork.NewRealClock(), Dial: c.env.Dial(c.name)}
	if tool.Run(c.ctx, setup, append(args, "--strict", "-n", strings.Join(c.env.NameServers, ";"))) != 0 {
		reason, _, _ := strings.Cut(errs.String(), "\n")
		return failure(noResponse, reason)
	}
	return response{Command: &protocol.Command{Code: protocol.Success}}
}
