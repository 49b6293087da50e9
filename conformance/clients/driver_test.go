// SPDX-License-Identifier: Apache-2.0

// The line protocol between the test and a driver, which is a process that wraps one client library.
//
// A line has tab-separated NAME=VALUE fields, and starts with verb. Both sides make concurrent calls. The response to a
// call has the verb "return", the call's id, and a result or an error. The test calls, on standard input:
//
//	producer  name address topic group timeout [user password] [tls] [proxy] [transactional] [ordered]
//	consumer  as producer, and: kind tags batch invisible [sql] [retries] [lite] [replier reply]
//	send      name topic mode key tag color body [shard] [level] [due] [priority] [lite] [secondKey] [timeout]
//	close     name (only for drivers that outlive a suite)
//
// kind is push, ordered, broadcast, simple or lite. mode is sync, async, oneway, batch, ordered, transaction, recall or
// request. color is a user property, due is in Unix seconds, and durations are in milliseconds. replier names the producer
// that replies to each message with the body in reply.
//
// A driver decides nothing. It forwards the library's callbacks to the test, on standard output:
//
//	consume  name key tag color body (in hex)  returns success or failure
//	execute  name key                          returns commit, rollback or unknown
//	check    name key                          returns commit, rollback or unknown

package clients

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

type fields map[string]string

// with returns a copy of f in which more takes precedence.
func (f fields) with(more fields) fields {
	all := fields{}
	maps.Copy(all, f)
	maps.Copy(all, more)
	return all
}

func (f fields) number(name string) int {
	n, _ := strconv.Atoi(f[name])
	return n
}

func (f fields) duration(name string) time.Duration {
	return time.Duration(f.number(name)) * time.Millisecond
}

func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

// peer is one end of the protocol.
type peer struct {
	out     io.Writer // an *os.File, which serializes concurrent writes
	lastID  atomic.Int64
	pending sync.Map // the ID of a call to its chan fields
	closed  chan struct{}
}

func newPeer(out io.Writer) *peer { return &peer{out: out, closed: make(chan struct{})} }

func (p *peer) write(verb, id string, f fields) {
	line := []string{"verb=" + verb, "id=" + id}
	for name, value := range f {
		line = append(line, name+"="+value)
	}
	fmt.Fprintln(p.out, strings.Join(line, "\t"))
}

var (
	errExited = errors.New("the client's process exited")
	errHung   = errors.New("the call did not return")
)

func (p *peer) call(verb string, f fields, timeout time.Duration) (string, error) {
	id, response := fmt.Sprint(p.lastID.Add(1)), make(chan fields, 1)
	p.pending.Store(id, response)
	go p.write(verb, id, f) // blocks if the driver hangs
	select {
	case r := <-response:
		if text, failed := r["error"]; failed {
			return "", errors.New(text)
		}
		return r["result"], nil
	case <-p.closed:
		return "", errExited
	case <-time.After(timeout):
		return "", errHung
	}
}

// serve handles the other end's lines until in ends. Lines that a library prints go to log.
func (p *peer) serve(in io.Reader, log io.Writer, handle func(fields) (string, error)) {
	defer close(p.closed)
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		if !strings.HasPrefix(lines.Text(), "verb=") {
			fmt.Fprintln(log, lines.Text())
			continue
		}
		f := fields{}
		for field := range strings.SplitSeq(lines.Text(), "\t") {
			name, value, _ := strings.Cut(field, "=")
			f[name] = value
		}
		if f["verb"] != "return" {
			go p.respond(f, handle)
		} else if response, ok := p.pending.LoadAndDelete(f["id"]); ok {
			response.(chan fields) <- f
		}
	}
}

func (p *peer) respond(call fields, handle func(fields) (string, error)) {
	result, err := handle(call)
	response := fields{"result": result}
	if err != nil {
		response["error"] = strings.Join(strings.Fields(err.Error()), " ")
	}
	p.write("return", call["id"], response)
}

// driver is a running driver process.
type driver struct {
	*peer
	cmd       *exec.Cmd
	log       *limitedLog
	callbacks sync.Map // the name of a producer or consumer to its func(fields) string
}

// startDriver starts a driver, with its logs and files in home.
func startDriver(p program, home string, env ...string) (*driver, error) {
	if err := os.MkdirAll(home, 0o755); err != nil {
		return nil, err
	}
	cmd := exec.Command(p.args[0], p.args[1:]...)
	cmd.Dir = home
	cmd.Env = append(append(append(os.Environ(), "HOME="+home), p.env...), env...)
	file, fileErr := os.Create(filepath.Join(home, "driver.out"))
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(fileErr, inErr, outErr); err != nil {
		return nil, err
	}
	d := &driver{peer: newPeer(stdin), cmd: cmd, log: &limitedLog{file: file}}
	cmd.Stderr = d.log
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	go d.serve(stdout, d.log, func(f fields) (string, error) {
		callback, _ := d.callbacks.Load(f["name"])
		return callback.(func(fields) string)(f), nil
	})
	return d, nil
}

func (d *driver) stop() {
	_ = d.cmd.Process.Kill() // it may have crashed
	_ = d.cmd.Wait()
	_ = d.log.file.Close()
}

// limitedLog discards output beyond maxLogBytes, and slows its writer down. Otherwise a client that logs an error in a
// busy loop would fill the disk, and take the CPUs from the other clients.
type limitedLog struct {
	file    *os.File
	written atomic.Int64
}

const maxLogBytes = 2 << 20

func (l *limitedLog) Write(p []byte) (int, error) {
	if l.written.Add(int64(len(p))) > maxLogBytes {
		time.Sleep(time.Second)
		return len(p), nil
	}
	return l.file.Write(p)
}
