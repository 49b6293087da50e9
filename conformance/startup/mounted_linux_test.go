// SPDX-License-Identifier: Apache-2.0

package startup

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// mountNew creates a file system with the mkfs command and mounts it for the duration of the test.
func mountNew(t *testing.T, mkfs ...string) (dir string) {
	target.RequireAlone(t)
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	require.NoError(t, os.WriteFile(image, nil, 0o644))
	require.NoError(t, os.Truncate(image, 256<<20))
	if out, err := exec.Command(mkfs[0], append(mkfs[1:], image)...).CombinedOutput(); err != nil {
		t.Skipf("skipped: %s makes no file system: %v: %s", mkfs[0], err, out)
	}
	if out, err := exec.Command("mount", "-o", "loop,commit=1", image, dir).CombinedOutput(); err != nil {
		t.Skipf("skipped: only root with loop devices can mount it: %s", out)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// freeze blocks all writes to a file system, as a snapshot does, until thaw is called or the test ends.
func freeze(t *testing.T, dir string) (thaw func()) {
	const fiFreeze, fiThaw = 0xc0045877, 0xc0045878
	d, err := os.Open(dir)
	require.NoError(t, err)
	frozen := true
	thaw = func() {
		if frozen {
			frozen = false
			require.NoError(t, unix.IoctlSetInt(int(d.Fd()), fiThaw, 0))
			require.NoError(t, d.Close())
		}
	}
	require.NoError(t, unix.IoctlSetInt(int(d.Fd()), fiFreeze, 0))
	t.Cleanup(thaw)
	return thaw
}

// While a send is blocked on a frozen disk that holds the store and the server logs, further sends are rejected and all
// other requests are served. Garbage collection must not block either; GOGC=1 triggers it every few requests.
func TestOthersGoOnWhileTheDiskWaits(t *testing.T) {
	home := filepath.Join(mountNew(t, "mkfs.ext4", "-q", "-F"), "home")
	c := target.New(t, target.Binary, target.Options{Home: home, Broker: map[string]string{
		"mappedFileSizeCommitLog": "4194304", "osPageCacheBusyTimeOutMills": "200",
	}})
	t.Setenv("GOGC", "1")
	require.NoError(t, c.Broker.Stop())
	require.NoError(t, c.Broker.Start())
	require.NoError(t, c.WaitRegistered())
	require.NoError(t, c.CreateTopic("Disk", 1))
	call := func(waitTimeout time.Duration, req *protocol.Command) (*protocol.Command, error) {
		client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
		defer func() { require.NoError(t, client.Close()) }()
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		return client.Call(ctx, c.Broker.Addr, req)
	}
	send := func(waitTimeout time.Duration) (*protocol.Command, error) {
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "p", Topic: "Disk", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1})
		req.Body = []byte("x")
		return call(waitTimeout, req)
	}
	resp, err := send(timeout)
	require.NoError(t, err)
	require.EqualValues(t, protocol.Success, resp.Code)

	thaw := freeze(t, home)
	waiting := make(chan int32, 1)
	go func() {
		code := int32(-1)
		if resp, err := send(2 * timeout); err == nil {
			code = resp.Code
		}
		waiting <- code
	}()
	testkit.Eventually(t, func() bool { // a send that arrives before the busy timeout blocks too
		resp, err := send(time.Second)
		return err == nil && resp.Code == protocol.SystemBusy
	}, "sends are rejected while the disk is frozen")
	for range 100 {
		_, err := call(timeout/2, &protocol.Command{Code: protocol.GetBrokerRuntimeInfo})
		require.NoError(t, err)
	}
	require.Empty(t, waiting)
	thaw()
	require.EqualValues(t, protocol.Success, <-waiting)
}

// The key index is written through a mapping. A page fault that waits for a frozen disk would block the next garbage
// collection, and with it every request.
func TestRequestsAreServedWhileTheIndexDiskIsFrozen(t *testing.T) {
	home, index := t.TempDir(), filepath.Join(mountNew(t, "mkfs.ext4", "-q", "-F"), "index")
	require.NoError(t, os.Mkdir(index, 0o755))
	require.NoError(t, os.Mkdir(filepath.Join(home, "store"), 0o755))
	require.NoError(t, os.Symlink(index, filepath.Join(home, "store", "index")))
	c := target.New(t, target.Binary, target.Options{Home: home, Broker: map[string]string{"maxHashSlotNum": "1000", "maxIndexNum": "100000"}})
	t.Setenv("GOGC", "1")
	require.NoError(t, c.Broker.Stop())
	require.NoError(t, c.Broker.Start())
	require.NoError(t, c.CreateTopic("Disk", 1))
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	call := func(waitTimeout time.Duration, req *protocol.Command) error {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		_, err := client.Call(ctx, c.Broker.Addr, req)
		return err
	}
	sendAndQuery := func(waitTimeout time.Duration) error { // a query waits until the keys are indexed
		send := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "p", Topic: "Disk"})
		send.Body = []byte("x")
		require.NoError(t, call(timeout, send))
		return call(waitTimeout, protocol.NewRequest(protocol.QueryMessage, &protocol.QueryMessageHeader{Topic: "Disk", Key: "k", MaxNum: 1}))
	}
	require.NoError(t, sendAndQuery(timeout))
	freeze(t, index)
	require.Error(t, sendAndQuery(time.Second))
	for range 100 {
		require.NoError(t, call(timeout/2, &protocol.Command{Code: protocol.GetBrokerRuntimeInfo}))
	}
}

// On btrfs with a snapshot, even overwrites need free space. If the space runs out in the middle of a batch, the whole
// batch is rejected and none of its messages appears after a kill.
func TestBatchIsRejectedWholeWhenTheDiskFillsUp(t *testing.T) {
	disk := mountNew(t, "mkfs.btrfs", "-q", "-m", "single")
	store := filepath.Join(disk, "store")
	c := target.New(t, target.Binary, target.Options{Broker: map[string]string{
		"storePathRootDir": store, "storePathCommitLog": filepath.Join(store, "commitlog"),
		"mappedFileSizeCommitLog": "4194304", "cleanResourceInterval": "600000",
	}})
	require.NoError(t, c.CreateTopic("Disk", 1))
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	send := func(messages, size int) int32 {
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "p", Topic: "Disk", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1, Batch: true})
		for range messages {
			req.Body = message.AppendBatchItem(req.Body, 0, make([]byte, size), "")
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		resp, err := client.Call(ctx, c.Broker.Addr, req)
		require.NoError(t, err)
		return resp.Code
	}
	require.EqualValues(t, protocol.Success, send(1, 10))
	out, err := exec.Command("btrfs", "subvolume", "snapshot", disk, filepath.Join(disk, "snapshot")).CombinedOutput()
	require.NoError(t, err, string(out))
	// Space can become free after fill has returned, because btrfs and the Broker work in the background. The batch then
	// fits, and the disk is filled again.
	const batch = 100
	var neighbour string
	accepted := 0
	for ; ; accepted++ {
		neighbour = fill(t, disk)
		info, err := os.Stat(neighbour)
		require.NoError(t, err)
		require.NoError(t, os.Truncate(neighbour, info.Size()-300<<10))
		unix.Sync()
		if code := send(batch, 4000); code != protocol.Success || accepted == 5 {
			require.EqualValues(t, protocol.ServiceNotAvailable, code)
			break
		}
	}

	require.NoError(t, os.Remove(neighbour))
	testkit.Eventually(t, func() bool {
		unix.Sync()
		// btrfs can report free space that it does not allocate yet.
		return os.WriteFile(filepath.Join(disk, "probe"), make([]byte, 32<<20), 0o644) == nil
	}, "the disk has free space again")
	require.EqualValues(t, protocol.Success, send(1, 4000)) // same size as the messages of the rejected batch
	require.NoError(t, c.Broker.Kill())
	require.NoError(t, c.Broker.Start())
	require.NoError(t, c.WaitRoute("Disk"))
	stored, err := c.Read("Disk")
	require.NoError(t, err)
	require.Len(t, stored, 2+accepted*batch)
}
