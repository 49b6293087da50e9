// SPDX-License-Identifier: Apache-2.0

// deliver_linux.go: serves the official remoting client as NameServer and Broker, and hands each message to the waiting
// pull. One goroutine polls all connections with raw system calls, so that Go's scheduler is not part of the cost.
// A topic has one consumer, and a message is kept in memory until that consumer has pulled it.

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	readBufferBytes = 256 << 10 // also the largest request
	maxBacklogBytes = 256 << 20 // of one queue
	ringBytes       = 16 << 20
	onewayFlag      = 2

	routeFormat = `{"brokerDatas":[{"cluster":"DefaultCluster","brokerName":"floor","brokerAddrs":{"0":%q}}],` +
		`"queueDatas":[{"brokerName":"floor","perm":6,"readQueueNums":%d,"writeQueueNums":%[2]d}]}`
)

type connection struct {
	fd      int
	in, out []byte
}

type queue struct {
	topic   string
	records []byte // not pulled yet
	next    int    // the queue offset of the first of them
	count   int

	waiting *connection // has a pull that waits; nil if there is none
	opaque  int         // of that pull
}

type deliverer struct {
	addr       string
	consumerID string
	topics     map[string]*[queues]queue

	// The work of one poll.
	unwritten []byte
	changed   []*queue
	responded []*connection
}

// deliver serves l forever. The messages of one poll share a write to f, and with fsync also an fsync before the responses.
func deliver(l net.Listener, f *os.File, fsync bool) {
	defer runtime.KeepAlive(f) // only its descriptor is used
	var ring *syncedRing
	if fsync {
		ring = newSyncedRing(f)
	}
	listener, err := l.(*net.TCPListener).File()
	check(err)
	defer listener.Close()
	l.Close() // removes the socket from Go's poller
	epoll, err := syscall.EpollCreate1(0)
	check(err)
	watch := func(fd int) {
		check(syscall.EpollCtl(epoll, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(fd)}))
	}
	listenFD, fileFD := int(listener.Fd()), int(f.Fd())
	watch(listenFD)
	d := &deliverer{addr: l.Addr().String(), topics: map[string]*[queues]queue{}}
	connections := map[int]*connection{}
	events := make([]syscall.EpollEvent, 64)
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), ^uintptr(0), 0, 0)
		if errno != 0 {
			continue // interrupted by the runtime's preemption signal
		}
		for _, event := range events[:n] {
			if fd := int(event.Fd); fd == listenFD {
				fd, _, err = syscall.Accept(listenFD)
				check(err)
				check(syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1))
				connections[fd] = &connection{fd: fd, in: make([]byte, 0, readBufferBytes)}
				watch(fd)
			} else if c := connections[fd]; !d.read(c) {
				delete(connections, fd)
				syscall.Close(fd)
				c.fd = -1 // its waiting pulls must not reach a connection that reuses the descriptor
			}
		}
		if check(writeAll(fileFD, d.unwritten)); fsync && len(d.unwritten) > 0 {
			ring.sync(len(d.unwritten))
		}
		for _, q := range d.changed {
			d.completePull(q)
		}
		for _, c := range slices.Backward(d.responded) { // the consumer first
			writeAll(c.fd, c.out)
			c.out = c.out[:0]
		}
		d.unwritten, d.changed, d.responded = d.unwritten[:0], d.changed[:0], d.responded[:0]
	}
}

// syncedRing overwrites the same ringBytes of a file again and again, so that no fsync has to allocate blocks.
type syncedRing struct{ fd, position int }

func newSyncedRing(f *os.File) *syncedRing {
	block := make([]byte, 16<<10) // a larger write would create large pages, which make each fsync slower
	for at := 0; at < 2*ringBytes; at += len(block) {
		_, err := f.WriteAt(block, int64(at))
		check(err)
	}
	check(f.Sync())
	return &syncedRing{fd: int(f.Fd())}
}

// sync fsyncs a write of n bytes.
func (r *syncedRing) sync(n int) {
	if _, _, errno := syscall.RawSyscall(syscall.SYS_FDATASYNC, uintptr(r.fd), 0, 0); errno != 0 {
		log.Fatal(errno)
	}
	if r.position += n; r.position >= ringBytes {
		_, err := syscall.Seek(r.fd, 0, io.SeekStart)
		check(err)
		r.position = 0
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func writeAll(fd int, b []byte) error {
	for len(b) > 0 {
		n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		if errno == 0 {
			b = b[n:]
		} else if errno != syscall.EINTR {
			return errno
		}
	}
	return nil
}

// read handles the requests of one read, and reports whether the connection is still open.
func (d *deliverer) read(c *connection) bool {
	free := c.in[len(c.in):cap(c.in)]
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, uintptr(c.fd), uintptr(unsafe.Pointer(unsafe.SliceData(free))), uintptr(len(free)))
	if errno != 0 || n == 0 {
		return false
	}
	rest := c.in[:len(c.in)+int(n)]
	for len(rest) >= 8 {
		end, headerEnd := 4+int(binary.BigEndian.Uint32(rest)), 8+int(binary.BigEndian.Uint32(rest[4:])&0xffffff)
		if len(rest) < end {
			break
		}
		d.handle(c, rest[8:headerEnd], rest[headerEnd:end])
		rest = rest[end:]
	}
	c.in = append(c.in[:0], rest...)
	return true
}

func (d *deliverer) handle(c *connection, header, body []byte) {
	code, fields, response := protocol.Success, "", []byte(nil)
	opaque := number(header, `"opaque":`)
	switch int32(number(header, `"code":`)) {
	case protocol.SendMessageV2:
		d.store(text(header, `"b":"`), number(header, `"e":"`), body)
		fields = `"msgId":"7F00000100002A9F0000000000000000","queueId":"0","queueOffset":"0"`
	case protocol.PullMessage:
		q := d.queue(text(header, `"topic":"`), number(header, `"queueId":"`))
		q.waiting, q.opaque, d.changed = c, opaque, append(d.changed, q)
		return
	case protocol.GetRouteInfoByTopic:
		if response = fmt.Appendf(nil, routeFormat, d.addr, queues); bytes.Contains(header, []byte("%RETRY%")) {
			code, response = protocol.TopicNotExist, nil
		}
	case protocol.HeartBeat:
		if bytes.Contains(body, []byte(`"consumerDataSet":[{`)) {
			d.consumerID = string(text(body, `"clientID":"`))
		}
	case protocol.GetConsumerListByGroup:
		response = fmt.Appendf(nil, `{"consumerIdList":[%q]}`, d.consumerID)
	case protocol.QueryConsumerOffset:
		fields = `"offset":"0"`
	}
	if number(header, `"flag":`)&onewayFlag == 0 {
		d.respond(c, code, opaque, []byte(fields), response)
	}
}

// text returns the string that follows key in a JSON header.
func text(header []byte, key string) []byte {
	_, rest, _ := bytes.Cut(header, []byte(key))
	value, _, _ := bytes.Cut(rest, []byte(`"`))
	return value
}

func (d *deliverer) queue(topic []byte, id int) *queue {
	all := d.topics[string(topic)]
	if all == nil {
		all = new([queues]queue)
		for i := range all {
			all[i].topic = string(topic)
		}
		d.topics[string(topic)] = all
	}
	return &all[id]
}

func (d *deliverer) store(topic []byte, id int, body []byte) {
	q := d.queue(topic, id)
	start := len(q.records)
	if start > maxBacklogBytes {
		log.Fatalf("queue %d of %s has more than %d bytes that were not pulled", id, q.topic, maxBacklogBytes)
	}
	var err error
	q.records, err = message.AppendRecord(q.records, &message.Message{
		Topic: q.topic, QueueID: int32(id), QueueOffset: int64(q.next + q.count), Body: body, Properties: properties,
	})
	check(err)
	q.count++
	d.unwritten, d.changed = append(d.unwritten, q.records[start:]...), append(d.changed, q)
}

// completePull responds to the queue's waiting pull, if there are records for it.
func (d *deliverer) completePull(q *queue) {
	if q.waiting == nil || q.count == 0 {
		return
	}
	count, size := min(q.count, sliceRecords), 0
	for range count {
		size += int(message.RecordSize(q.records[size:]))
	}
	q.next, q.count = q.next+count, q.count-count
	fields := append(make([]byte, 0, 128), `"suggestWhichBrokerId":"0","minOffset":"0","nextBeginOffset":"`...)
	fields = append(strconv.AppendInt(fields, int64(q.next), 10), `","maxOffset":"`...)
	fields = append(strconv.AppendInt(fields, int64(q.next+q.count), 10), '"')
	d.respond(q.waiting, protocol.Success, q.opaque, fields, q.records[:size])
	if q.waiting = nil; q.count == 0 {
		q.records = q.records[:0]
	} else {
		q.records = q.records[size:]
	}
}

func (d *deliverer) respond(c *connection, code int32, opaque int, fields, body []byte) {
	start := len(c.out)
	if start == 0 {
		d.responded = append(d.responded, c)
	}
	out := append(c.out, "\x00\x00\x00\x00\x00\x00\x00\x00"+`{"language":"GO","version":463,"flag":1,"code":`...)
	out = append(strconv.AppendInt(out, int64(code), 10), `,"opaque":`...)
	out = append(strconv.AppendInt(out, int64(opaque), 10), `,"extFields":{`...)
	out = append(append(out, fields...), "}}"...)
	binary.BigEndian.PutUint32(out[start:], uint32(len(out)-start-4+len(body)))
	binary.BigEndian.PutUint32(out[start+4:], uint32(len(out)-start-8))
	c.out = append(out, body...)
}
