// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"rocketd/internal/base/run"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
	"rocketd/store"
)

// These environment variables make the test binary run as a broker process: they hold its store directory and
// flushDiskType.
const (
	storeVariable = "ROCKETD_DISKS_STORE"
	flushVariable = "ROCKETD_DISKS_FLUSH"
)

// broker is a child process that runs a store, so that tests can kill it. It reads one command per line from standard
// input and prints one response line for each.
type broker struct {
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Scanner
}

func start(t *testing.T, dir string, flush store.FlushDiskType) *broker {
	b := &broker{t: t, cmd: exec.Command("/proc/self/exe")}
	b.cmd.Env = append(os.Environ(), storeVariable+"="+dir, fmt.Sprintf("%s=%d", flushVariable, flush))
	b.cmd.Stderr = os.Stderr
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	b.in, err = b.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := b.cmd.StdoutPipe()
	require.NoError(t, err)
	b.out = bufio.NewScanner(out)
	b.out.Buffer(nil, 1<<20)
	require.NoError(t, b.cmd.Start())
	t.Cleanup(func() {
		if b.cmd.ProcessState == nil {
			b.kill()
		}
	})
	require.Equal(t, "open", b.response())
	return b
}

func (b *broker) response() string {
	b.t.Helper()
	require.True(b.t, b.out.Scan(), "the broker process has exited")
	text, failed := strings.CutPrefix(b.out.Text(), "error ")
	require.False(b.t, failed, text)
	return text
}

// do sends a command to the child process and returns its response.
func (b *broker) do(format string, args ...any) string {
	b.t.Helper()
	_, err := fmt.Fprintf(b.in, format+"\n", args...)
	require.NoError(b.t, err)
	return b.response()
}

// send sends the messages numbered from to to-1 and returns the first number that was not acknowledged.
func (b *broker) send(from, to int) int {
	b.t.Helper()
	next, err := strconv.Atoi(b.do("send %d %d", from, to))
	require.NoError(b.t, err)
	return next
}

// read returns the numbers of the messages in the queue.
func (b *broker) read() (numbers []int) {
	b.t.Helper()
	for number := range strings.FieldsSeq(b.do("read")) {
		n, err := strconv.Atoi(number)
		require.NoError(b.t, err)
		numbers = append(numbers, n)
	}
	return numbers
}

func (b *broker) stop() {
	b.t.Helper()
	b.do("stop")
	require.NoError(b.t, b.in.Close())
	require.NoError(b.t, b.cmd.Wait())
}

func (b *broker) kill() {
	b.t.Helper()
	require.NoError(b.t, b.cmd.Process.Kill())
	_ = b.cmd.Wait() // the error only says that the process was killed
}

// server is the state of the child process.
type server struct {
	dir  string
	s    *store.Store
	log  testkit.LogBuffer
	stop func() error
}

// serve is the main function of the child process.
func serve(dir string) error {
	flush, err := strconv.Atoi(os.Getenv(flushVariable))
	if err != nil {
		return err
	}
	b := &server{dir: dir}
	cfg := store.DefaultConfig()
	cfg.StorePathRootDir, cfg.FlushDiskType = dir, store.FlushDiskType(flush)
	cfg.CommitLogFileSize, cfg.CommitLogAllocateStep, cfg.MaxHashSlotNum, cfg.MaxIndexNum = 4<<20, 4<<20, 5000, 20000
	if b.s, err = store.Open(cfg, store.Deps{Log: zerolog.New(&b.log)}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	g := run.NewGroup(ctx)
	g.Go(0, "store", b.s.Run)
	b.stop = func() error {
		cancel()
		return errors.Join(g.Wait(), b.s.Close())
	}
	fmt.Println("open")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		resp, err := b.do(in.Text())
		if err != nil {
			resp = "error " + strings.ReplaceAll(err.Error(), "\n", " ")
		}
		fmt.Println(resp)
	}
	return nil
}

func (b *server) do(line string) (resp string, err error) {
	command, argument, _ := strings.Cut(line, " ")
	switch command {
	case "send":
		var from, to int
		if _, err := fmt.Sscan(argument, &from, &to); err != nil {
			return "", err
		}
		return b.send(from, to)
	case "flush":
		return "flushed", b.s.AwaitFlush(context.Background(), b.s.Marks().Appended)
	case "await-log":
		return "logged", await(func() bool { return strings.Contains(b.log.String(), argument) })
	case "reclaim":
		return "reclaimed", reclaim(b.dir)
	case "read":
		return b.read()
	case "find":
		found, _, _, err := b.s.QueryIndex("T", argument, 32, 0, math.MaxInt64)
		return strconv.Itoa(len(found)), err
	case "stop":
		_ = b.stop() // returns the fsync error if an fsync has failed
		return "stopped", nil
	}
	return "", fmt.Errorf("unknown command %q", command)
}

func await(cond func() bool) error {
	for deadline := time.Now().Add(30 * time.Second); !cond(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return errors.New("timed out")
		}
	}
	return nil
}

// send stores the messages numbered from to to-1, stopping at the first rejection, and returns the next number. The
// last message ends on a page boundary, because a loop device does not report a short write, which is what a write that
// starts in an allocated block would be.
func (b *server) send(from, to int) (string, error) {
	var r store.Receipt
	size, overhead := 1000, int64(0)
	for n := from; n < to; n++ {
		if n == to-1 {
			size = int(8192 - (r.EndOffset+overhead)%4096)
		}
		m := &message.Message{Topic: "T", Body: []byte(fmt.Sprintf("%-*d", size, n))}
		// so that the index dirties new pages too
		m.SetProperty(message.PropKeys, fmt.Sprintf("a%04d b%04d c%04d", n, n, n))
		next, err := b.s.Put(m)
		if errors.Is(err, store.ErrNotWriteable) {
			return strconv.Itoa(n), nil
		}
		if err != nil {
			return "", err
		}
		r, overhead = next, int64(next.Size)-1000
	}
	return strconv.Itoa(to), nil
}

func (b *server) read() (string, error) {
	var numbers []string
	for offset := int64(0); ; {
		batch, err := b.s.Get(store.GetRequest{Topic: "T", Offset: offset, MaxMsgs: 32})
		if err != nil {
			return "", err
		}
		var all []byte
		if all, err = batch.AppendTo(nil); err == nil {
			for len(all) > 0 && err == nil {
				var m message.Message
				size := message.RecordSize(all)
				err = errors.Join(message.DecodeRecord(all[:size], &m), m.VerifyBody())
				numbers = append(numbers, strings.TrimSpace(string(m.Body)))
				all = all[size:]
			}
		}
		status, next := batch.Status, batch.NextOffset
		batch.Release()
		if err != nil || next == offset || status == store.NoMessageInQueue || status == store.OffsetOverflowOne {
			return strings.Join(numbers, " "), err
		}
		offset = next
	}
}

// reclaim makes the kernel write back and evict the pages of all files in dir, as under memory pressure.
func reclaim(dir string) error {
	return filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the store has just removed the file
		}
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the store has just removed the file
		}
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }() // read-only, so Close cannot lose data
		info, err := f.Stat()
		if err != nil || info.Size() == 0 {
			return err
		}
		_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) // the disk may reject the writes
		b, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		// MADV_PAGEOUT evicts only pages that are mapped here, so touch each one. A page that was dropped after a
		// failed write may fault.
		for page := range slices.Chunk(b, os.Getpagesize()) {
			_ = vfs.Guard(func() error { vfs.Touch(page); return nil })
		}
		return errors.Join(unix.Madvise(b, unix.MADV_PAGEOUT), unix.Munmap(b), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	})
}

// missing returns the numbers below end that are not in numbers.
func missing(numbers []int, end int) (lost []int) {
	for n := range end {
		if !slices.Contains(numbers, n) {
			lost = append(lost, n)
		}
	}
	return lost
}
