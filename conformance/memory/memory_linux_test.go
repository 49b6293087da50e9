// SPDX-License-Identifier: Apache-2.0

// Package memory runs the servers in memory cgroups below that of the test, and checks that no load gets them killed.
package memory

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

var (
	binary     = flag.String("binary", "", "the rocketd to test, instead of a new build")
	clients    = flag.Int("clients", 64, "the number of connections in each burst")
	localProxy = flag.Bool("local-proxy", false, "run the Proxy in the master's process")
)

var body = bytes.Repeat([]byte("m"), 4<<20-32<<10)

// newCgroup creates a cgroup with a memory limit below that of the test, or skips the test.
func newCgroup(t *testing.T, mib int) string {
	own, err := os.ReadFile("/proc/self/cgroup")
	require.NoError(t, err)
	parent, file := "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
	path := regexp.MustCompile(`(?m):memory:(.*)$`).FindSubmatch(own)
	if path == nil {
		parent, file, path = "/sys/fs/cgroup", "memory.max", regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own)
	}
	if path == nil {
		t.Skip("the kernel has no memory cgroups")
	}
	dir, err := os.MkdirTemp(filepath.Join(parent, string(path[1])), "rocketd-test") //nolint:usetesting // a cgroup is a directory below its parent
	if err == nil {
		t.Cleanup(func() { require.NoError(t, os.Remove(dir)) })
		err = os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(mib<<20)), 0o644)
	}
	if err != nil {
		t.Skipf("needs a memory cgroup that it may create: %v", err)
	}
	return dir
}

// start runs a server with mib MiB of memory. The last argument is the flag for the configuration file.
func start(t *testing.T, mib int, config string, args ...string) *target.Process {
	cgroup, home := newCgroup(t, mib), t.TempDir()
	if *binary == "" {
		*binary = filepath.Join(home, "rocketd")
		t.Cleanup(func() { *binary = "" })
		out, err := exec.Command("go", "build", "-o", *binary, "rocketd/cmd/rocketd").CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	file := filepath.Join(home, "server.conf")
	require.NoError(t, os.WriteFile(file, []byte(config), 0o644))
	cmd := exec.Command("sh", append(append([]string{"-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, cgroup, *binary}, args...), file)...)
	cmd.Env = []string{"HOME=" + home}
	p, err := target.Spawn(cmd, filepath.Join(home, args[0]+".out"))
	require.NoError(t, err)
	t.Cleanup(func() {
		if !p.Running() {
			t.Errorf("%s was killed at %d MiB", args[0], mib)
		}
		_ = p.Kill() // fails if it was killed
	})
	return p
}

// startBroker returns the address of a new Broker.
func startBroker(t *testing.T, namesrv string, id int, role string, args ...string) (addr string) {
	port := freePort(t)
	start(t, 256, fmt.Sprintf("brokerName=a\nbrokerId=%d\nbrokerRole=%s\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\nlistenPort=%d\nhaListenPort=%d\n"+
		"metricsExporterType=DISABLE\nslaveReadEnable=true\nnamesrvAddr=%s\n", id, role, port, freePort(t), namesrv), slices.Concat([]string{"broker"}, args, []string{"-c"})...)
	return local(port)
}

func freePort(t *testing.T) int {
	port, err := target.FreePort()
	require.NoError(t, err)
	return port
}

func local(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// call sends a request over a connection of its own.
func call(ctx context.Context, addr string, code int32, fields string, body []byte) (*protocol.Command, error) {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), nil)
	defer client.Close()
	req := remotingtest.Request(code, fields, "")
	req.Body = body
	return client.Call(ctx, addr, req)
}

// maxAttempts is how often a client repeats a request that gets an error response, such as SYSTEM_BUSY.
const maxAttempts = 100

// burst runs request for all clients at once. Each must succeed in the end, and no connection may fail.
func burst(t *testing.T, name string, request func(ctx context.Context, i int) (rejected bool, err error)) {
	t.Run(name, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), target.WaitTimeout)
		defer cancel()
		var all sync.WaitGroup
		var rejections atomic.Int32
		errs := make([]error, *clients)
		for i := range errs {
			all.Go(func() {
				for range maxAttempts {
					var rejected bool
					if rejected, errs[i] = request(ctx, i); !rejected {
						return
					}
					rejections.Add(1)
				}
			})
		}
		all.Wait()
		t.Logf("%d requests were rejected and repeated", rejections.Load())
		for _, err := range errs {
			require.NoError(t, err)
		}
	})
}

// remotingBurst is a burst of one remoting request.
func remotingBurst(t *testing.T, name, addr string, code int32, fields string, body []byte) {
	burst(t, name, func(ctx context.Context, _ int) (bool, error) {
		resp, err := call(ctx, addr, code, fields, body)
		if err == nil && resp.Code != protocol.Success {
			return true, fmt.Errorf("code %d: %s", resp.Code, resp.Remark)
		}
		return false, err
	})
}

// grpcBurst is a burst of gRPC calls.
func grpcBurst(t *testing.T, name, addr string, request func(context.Context, v2.MessagingServiceClient, int) (*v2.Status, error)) {
	burst(t, name, func(ctx context.Context, i int) (bool, error) {
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return false, err
		}
		defer conn.Close()
		ctx = metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", name+strconv.Itoa(i), "x-mq-language", "GOLANG")
		status, err := request(ctx, v2.NewMessagingServiceClient(conn), i)
		if err == nil && status.GetCode() != v2.Code_OK {
			return true, fmt.Errorf("%v", status)
		}
		return false, err
	})
}

func grpcSend(ctx context.Context, c v2.MessagingServiceClient, i int) (*v2.Status, error) {
	resp, err := c.SendMessage(ctx, &v2.SendMessageRequest{Messages: []*v2.Message{{
		Topic: &v2.Resource{Name: "T"}, Body: body, SystemProperties: &v2.SystemProperties{MessageId: strconv.Itoa(i), MessageType: v2.MessageType_NORMAL},
	}}})
	return resp.GetStatus(), err
}

func grpcReceive(ctx context.Context, c v2.MessagingServiceClient, _ int) (status *v2.Status, err error) {
	stream, err := c.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{
		Group: &v2.Resource{Name: "G"}, MessageQueue: &v2.MessageQueue{Topic: &v2.Resource{Name: "T"}}, BatchSize: 1,
		InvisibleDuration: durationpb.New(20 * time.Second), LongPollingTimeout: durationpb.New(5 * time.Second),
	})
	for err == nil {
		var resp *v2.ReceiveMessageResponse
		if resp, err = stream.Recv(); resp.GetStatus() != nil {
			status = resp.GetStatus()
		}
	}
	if err == io.EOF { //nolint:errorlint // gRPC returns it as it is
		err = nil
	}
	return status, err
}

// flood opens more connections than the server accepts. Each sends the start of a long frame.
func flood(t *testing.T, name, addr string) {
	t.Run(name, func(t *testing.T) {
		partial := append([]byte{0, 0x40, 0, 0, 0, 0, 0, 2}, make([]byte, 8<<10)...)
		for range 2500 {
			nc, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			defer nc.Close()
			_, _ = nc.Write(partial) // fails beyond the connection limit
		}
	})
	testkit.Eventually(t, func() bool {
		_, err := call(t.Context(), addr, protocol.GetBrokerClusterInfo, "", nil)
		return err == nil
	}, "the server responds after the flood")
}

func TestServersLiveWithinTheirMemoryLimit(t *testing.T) {
	namesrvPort, grpcPort, relayPort := freePort(t), freePort(t), freePort(t)
	namesrv := local(namesrvPort)
	start(t, 64, fmt.Sprintf("listenPort=%d\n", namesrvPort), "namesrv", "-c")
	proxyConfig := fmt.Sprintf(`{"grpcServerPort":%d,"remotingListenPort":%d}`, grpcPort, relayPort)
	var args []string
	if *localProxy {
		args = []string{"--enable-proxy", "-pc", filepath.Join(t.TempDir(), "rmq-proxy.json")}
		require.NoError(t, os.WriteFile(args[2], []byte(proxyConfig), 0o644))
	}
	master := startBroker(t, namesrv, 0, "ASYNC_MASTER", args...)
	testkit.Eventually(t, func() bool { // a local Proxy may report its start first
		_, err := call(t.Context(), master, protocol.GetBrokerConfig, "", nil)
		return err == nil
	}, "the master has started")
	resp, err := call(t.Context(), master, protocol.UpdateAndCreateTopic,
		"topic=T defaultTopic=TBW102 readQueueNums=8 writeQueueNums=8 perm=6 topicFilterType=SINGLE_TAG order=false attributes=+message.type=NORMAL", nil)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	testkit.Eventually(t, func() bool {
		resp, err := call(t.Context(), namesrv, protocol.GetRouteInfoByTopic, "topic=T", nil)
		return err == nil && resp.Code == protocol.Success
	}, "the topic has a route")
	if !*localProxy {
		start(t, 256, proxyConfig, "proxy", "-n", namesrv, "-pc")
	}

	const send = "bname=a producerGroup=P topic=T queueId=0 sysFlag=0 bornTimestamp=1 flag=0"
	const pull = "bname=a consumerGroup=G topic=T queueId=0 queueOffset=0 maxMsgNums=32 sysFlag=4 subscription=* expressionType=TAG"
	remotingBurst(t, "send", master, protocol.SendMessage, send, body)
	remotingBurst(t, "send through the Proxy", local(relayPort), protocol.SendMessage, send, body)
	grpcBurst(t, "gRPC send", local(grpcPort), grpcSend)
	remotingBurst(t, "pull", master, protocol.PullMessage, pull, nil)
	remotingBurst(t, "pull through the Proxy", local(relayPort), protocol.PullMessage, pull, nil)
	for queue := range 8 { // pops would start at the last message
		resp, err = call(t.Context(), master, protocol.UpdateConsumerOffset, "consumerGroup=G topic=T commitOffset=0 queueId="+strconv.Itoa(queue), nil)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	}
	grpcBurst(t, "gRPC receive", local(grpcPort), grpcReceive)
	remotingBurst(t, "long frames to the NameServer", namesrv, protocol.GetBrokerClusterInfo, "", body[:1<<20])

	slave := startBroker(t, namesrv, 1, "SLAVE")
	maxOffset := func(addr string) string {
		resp, err := call(t.Context(), addr, protocol.GetMaxOffset, "topic=T queueId=0", nil)
		require.NoError(t, err)
		offset, _ := resp.Field("offset")
		return offset
	}
	want := maxOffset(master)
	testkit.EventuallyWithin(t, target.WaitTimeout, func() bool { return maxOffset(slave) == want }, "the slave catches up")
	flood(t, "connections to the Broker", master)
	flood(t, "connections to the NameServer", namesrv)
}
