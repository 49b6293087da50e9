// SPDX-License-Identifier: Apache-2.0

// Package drivers lets tests use client libraries in other languages. A driver is a process that wraps one library, and
// exchanges lines with the test. The sources are in src.
//
// A line has tab-separated NAME=VALUE fields, and starts with verb. Both sides make concurrent calls. The response to a
// call has the verb "return", the call's id, and a result or an error. The test calls, on standard input:
//
//	producer  name address topic group timeout [user password] [tls] [proxy] [transactional] [ordered] [compression]
//	consumer  as producer, and: kind tags batch invisible [sql] [retries] [lite] [replier reply] [latest]
//	send      name topic mode key tag color body [shard] [level] [due] [priority] [lite] [secondKey] [timeout]
//	close     name (only for drivers that outlive a suite, and for the consumers of rocketmq-client-go)
//
// kind is push, ordered, broadcast, simple or lite. mode is sync, async, oneway, batch, ordered, transaction, recall or
// request. color is a user property, due is in Unix seconds, and durations are in milliseconds. replier names the producer
// that replies to each message with the body in reply. With latest, a Java or Go remoting consumer keeps its default start offset.
// The drivers for Spring, and the gRPC drivers other than Rust's, also accept a namespace.
//
// A driver decides nothing. It forwards the library's callbacks to the test, on standard output:
//
//	consume  name key tag color body (in hex)  returns success or failure
//	execute  name key                          returns commit, rollback or unknown
//	check    name key                          returns commit, rollback or unknown
//
// The gRPC drivers for Java, Python and Node.js also have:
//
//   - The calls subscribe and unsubscribe, with name and lite. Java has the kind litesimple.
//   - The message ID as the result of send, and the fields messageId, attempt and lite in consume.
//   - For simple consumers, a new invisible time after the result of consume, as in "failure 1000". With the field strict,
//     the driver exits if a call of such a consumer fails.
package drivers

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Fields are the fields of a line.
type Fields = map[string]string

// Peer is one end of the protocol.
type Peer struct {
	out     io.Writer // an *os.File, which serializes concurrent writes
	lastID  atomic.Int64
	pending sync.Map // the ID of a call to its chan Fields
	closed  chan struct{}
}

// NewPeer returns a Peer that writes its lines to out.
func NewPeer(out io.Writer) *Peer { return &Peer{out: out, closed: make(chan struct{})} }

// Closed is closed when the other end has exited.
func (p *Peer) Closed() <-chan struct{} { return p.closed }

func (p *Peer) write(verb, id string, f Fields) {
	line := []string{"verb=" + verb, "id=" + id}
	for name, value := range f {
		line = append(line, name+"="+value)
	}
	fmt.Fprintln(p.out, strings.Join(line, "\t"))
}

// The errors of a call that got no response.
var (
	ErrExited = errors.New("the client's process exited")
	ErrHung   = errors.New("the call did not return")
)

// Call returns the result of a call to the other end.
func (p *Peer) Call(verb string, f Fields, timeout time.Duration) (string, error) {
	id, response := fmt.Sprint(p.lastID.Add(1)), make(chan Fields, 1)
	p.pending.Store(id, response)
	go p.write(verb, id, f) // blocks if the driver hangs
	select {
	case r := <-response:
		if text, failed := r["error"]; failed {
			return "", errors.New(text)
		}
		return r["result"], nil
	case <-p.closed:
		return "", ErrExited
	case <-time.After(timeout):
		return "", ErrHung
	}
}

// Serve handles the other end's lines until in ends. Lines that a library prints go to log.
func (p *Peer) Serve(in io.Reader, log io.Writer, handle func(Fields) (string, error)) {
	defer close(p.closed)
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		if !strings.HasPrefix(lines.Text(), "verb=") {
			fmt.Fprintln(log, lines.Text())
			continue
		}
		f := Fields{}
		for field := range strings.SplitSeq(lines.Text(), "\t") {
			name, value, _ := strings.Cut(field, "=")
			f[name] = value
		}
		if f["verb"] != "return" {
			go p.respond(f, handle)
		} else if response, ok := p.pending.LoadAndDelete(f["id"]); ok {
			response.(chan Fields) <- f
		}
	}
}

func (p *Peer) respond(call Fields, handle func(Fields) (string, error)) {
	result, err := handle(call)
	response := Fields{"result": result}
	if err != nil {
		response["error"] = strings.Join(strings.Fields(err.Error()), " ")
	}
	p.write("return", call["id"], response)
}
