// SPDX-License-Identifier: Apache-2.0

// Package rights compares the permissions that requests require in rocketd and in Apache RocketMQ. It covers every
// request code that the Broker and the NameServer support, with resource names in headers and in bodies.
package rights

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/conformance/target"
	"rocketd/internal/base/vfs"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// guard is an interceptor that, while closed, rejects every request with the required permissions as the remark.
type guard struct{ closed atomic.Bool }

func (g *guard) intercept(_ context.Context, c *remoting.Call) error {
	if !g.closed.Load() {
		return nil
	}
	needs, err := c.Needs()
	if err != nil {
		return err
	}
	var texts []string
	for _, need := range needs {
		texts = append(texts, need.String())
	}
	return &protocol.Error{Code: protocol.NoPermission, Remark: strings.Join(texts, ", ")}
}

type server struct {
	t *testing.T
	*remotingtest.Raw
	guard
}

func (s *server) request(code int32, fields, body string) *protocol.Command {
	s.WriteFrame(remotingtest.Request(code, fields, body))
	return s.ReadFrame()
}

// start runs a server on an in-memory network until the test ends, waits until ready is closed, and connects to it.
func (s *server) start(port string, network *remotingtest.Network, run func(context.Context) error, ready <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	s.t.Cleanup(func() {
		cancel()
		require.NoError(s.t, <-ended)
	})
	<-ready
	conn, err := network.Dial(ctx, "tcp", net.JoinHostPort("0.0.0.0", port))
	require.NoError(s.t, err)
	s.Raw = remotingtest.NewRaw(s.t, conn)
}

// newBroker starts a Broker, and returns a replacer for the MESSAGE, ID and HALF placeholders of the table.
func newBroker(t *testing.T) (*server, *strings.Replacer) {
	s, network := &server{t: t}, new(remotingtest.Network)
	cfg := broker.DefaultConfig()
	cfg.BrokerIP1, cfg.StorePathRootDir, cfg.StorePathCommitLog = "127.0.0.1", "/store", "/store/commitlog"
	cfg.CommitLogFileSize, cfg.MaxHashSlotNum, cfg.MaxIndexNum = 1<<20, 1000, 4000
	b, err := broker.New(cfg, broker.Deps{
		FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial, Intercept: s.intercept,
	})
	require.NoError(t, err)
	s.start("10911", network, b.Run, b.Ready())
	store := func(fields string) (id, phyOffset string) {
		resp := s.request(protocol.SendMessage, "topic=T"+send+fields, "m")
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		id, _ = resp.Field("msgId")
		_, at, err := message.ParseOffsetMsgID(id)
		require.NoError(t, err)
		return id, strconv.FormatInt(at, 10)
	}
	id, stored := store("")
	_, half := store(" sysFlag=4 properties=TRAN_MSG\x01true\x02PGROUP\x01P\x02")
	s.closed.Store(true)
	return s, strings.NewReplacer("MESSAGE", stored, "ID", id, "HALF", half)
}

func newNames(t *testing.T) *server {
	s, network := &server{t: t}, new(remotingtest.Network)
	n, err := namesrv.New(namesrv.DefaultConfig(), namesrv.Deps{
		FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial, Intercept: s.intercept,
	})
	require.NoError(t, err)
	s.start("9876", network, n.Run, n.Ready())
	s.closed.Store(true)
	return s
}

func TestRequiredPermissions(t *testing.T) {
	toStore, placeholders := newBroker(t)
	for _, side := range []struct {
		*server
		rows []request
	}{{toStore, slices.Concat(toBroker, notInJava)}, {newNames(t), slices.Concat(toNames, notInJavaNames)}} {
		covered := map[int32]bool{}
		for _, r := range side.rows {
			covered[r.code] = true
			resp := side.request(r.code, placeholders.Replace(r.fields), r.body)
			require.Equal(t, protocol.NoPermission, resp.Code, "%s: %s", protocol.RequestName(r.code), resp.Remark)
			if resp.Remark != r.needs {
				t.Errorf("%s %s%s needs %q, wanted %q", protocol.RequestName(r.code), r.fields, r.body, resp.Remark, r.needs)
			}
		}
		protocol.RequestCodes(func(code int32, name string) {
			if !covered[code] && side.request(code, "", "").Code != protocol.RequestCodeNotSupported {
				t.Errorf("%s has no row", name)
			}
		})
	}
}

func TestJavaRequiresTheSamePermissions(t *testing.T) {
	target.Require(t, target.Java)
	rows := slices.Concat(toBroker, toNames)
	for i, required := range javaPermissions(t, rows) {
		r := rows[i]
		want := strings.TrimPrefix(cmp.Or(r.java, r.needs), nothing)
		if required != want {
			t.Errorf("%s %s%s: Java requires %q, the table says %q", protocol.RequestName(r.code), r.fields, r.body, required, want)
		}
	}
}

// javaPermissions returns the permissions that Java's authorization requires for each request.
func javaPermissions(t *testing.T, rows []request) []string {
	lib, err := target.JavaLib()
	require.NoError(t, err)
	placeholders := strings.NewReplacer("MESSAGE", "0", "HALF", "0")
	var in bytes.Buffer
	for _, r := range rows {
		text := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
		fmt.Fprintf(&in, "%d %s %s\n", r.code, text(placeholders.Replace(r.fields)), text(r.body))
	}
	cmd := exec.Command("java", "-XX:TieredStopAtLevel=1", "-Duser.home="+t.TempDir(), "-cp", lib, "Demands.java")
	cmd.Stdin = &in
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s", &stderr)
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	require.Len(t, lines, len(rows))
	return lines
}
