// SPDX-License-Identifier: Apache-2.0

// Command floor is a minimal broker that serves as the baseline of the benchmarks. It reads each request frame, appends
// it to a file and responds, without an index or validation. Like a Broker with ASYNC_FLUSH, it fsyncs every 500 ms.
// With -fsync it responds only after the data is on disk, using group commit. -probe measures only the disk's fsync.
// With -deliver it serves the official remoting client, and hands each message to a waiting pull.
package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"sync"
	"time"

	"rocketd/protocol"
)

// store appends batches to a file and, with fsync, makes them durable.
type store struct {
	f     *os.File
	fsync bool

	mu             sync.Mutex
	done           sync.Cond
	written, saved int64 // numbers of batches
	syncing        bool
}

func (s *store) append(batch []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.f.Write(batch)
	s.written++
	if !s.fsync {
		return
	}
	for mine := s.written; s.saved < mine; {
		if s.syncing {
			s.done.Wait()
			continue
		}
		s.syncing = true
		upTo := s.written
		s.mu.Unlock()
		err := s.f.Sync()
		s.mu.Lock()
		if err != nil {
			log.Fatal(err)
		}
		s.syncing, s.saved = false, upTo
		s.done.Broadcast()
	}
}

// flush fsyncs the file at the interval of a Broker with ASYNC_FLUSH.
func flush(f *os.File) {
	for range time.Tick(500 * time.Millisecond) {
		if err := f.Sync(); err != nil {
			log.Fatal(err)
		}
	}
}

// probe measures an fsync after each 1 KiB write, for 5 s on a growing file and for 5 s on a prefilled one.
func probe(f *os.File) {
	kib := make([]byte, 1024)
	for _, what := range []string{"growing file", "written file"} {
		if what == "written file" {
			if _, err := f.Write(make([]byte, 64<<20)); err != nil {
				log.Fatal(err)
			}
			if _, err := f.Seek(0, io.SeekStart); err != nil {
				log.Fatal(err)
			}
		}
		var lat []float64
		for t0 := time.Now(); time.Since(t0) < 5*time.Second; {
			t := time.Now()
			if _, err := f.Write(kib); err != nil {
				log.Fatal(err)
			}
			if err := f.Sync(); err != nil {
				log.Fatal(err)
			}
			lat = append(lat, time.Since(t).Seconds()*1000)
		}
		sort.Float64s(lat)
		fmt.Printf("%s: %d syncs/s, p50 %.2f ms, p99 %.2f ms\n", what, len(lat)/5, lat[len(lat)/2], lat[len(lat)*99/100])
	}
}

func main() {
	addr := flag.String("addr", "127.0.0.1:10999", "listen address")
	path := flag.String("file", filepath.Join(os.TempDir(), "floor.dat"), "file appended to")
	fsync := flag.Bool("fsync", false, "respond only after fsync")
	probing := flag.Bool("probe", false, "measure the disk's fsync and exit")
	grpcAddr := flag.String("grpc", "", "listen address for gRPC sends; empty: none")
	delivering := flag.Bool("deliver", false, "serve the official remoting client as NameServer and Broker; excludes -grpc")
	flag.Parse()
	if *delivering && *grpcAddr != "" {
		log.Fatal("-deliver cannot be combined with -grpc")
	}
	f, err := os.Create(*path)
	if err != nil {
		log.Fatal(err)
	}
	if *probing {
		probe(f)
		return
	}
	if !*fsync {
		go flush(f)
	}
	if *delivering {
		deliver(listen(*addr), f, *fsync)
		return
	}
	st := &store{f: f, fsync: *fsync}
	st.done.L = &st.mu
	if *grpcAddr != "" {
		go serveGRPC(listen(*grpcAddr))
	}
	l := listen(*addr)
	old := &backlog{path: *path + ".records"}
	for {
		c, err := l.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go serve(c, st, old)
	}
}

func listen(addr string) net.Listener {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		log.Fatal(err)
	}
	return l
}

func serve(c net.Conn, st *store, old *backlog) {
	defer c.Close()
	r := bufio.NewReaderSize(c, 64<<10)
	w := bufio.NewWriterSize(c, 64<<10)
	var in, batch, out []byte
	for {
		var n [4]byte
		if _, err := io.ReadFull(r, n[:]); err != nil {
			return
		}
		sz := int(binary.BigEndian.Uint32(n[:]))
		if cap(in) < sz {
			in = make([]byte, sz)
		}
		in = in[:sz]
		if _, err := io.ReadFull(r, in); err != nil {
			return
		}
		hl := int(binary.BigEndian.Uint32(in) & 0xffffff)
		h := in[4 : 4+hl]
		op := number(h, `"opaque":`)
		switch int32(number(h, `"code":`)) {
		case protocol.PullMessage:
			old.respond(c, h, op)
			continue
		case protocol.SendBatchMessage:
			old.batches.Add(1)
		case protocol.UpdateAndCreateTopic: // each load sends this request before it starts measuring
			old.fill()
		}
		batch = append(batch, in[4+hl:]...)
		o := len(out)
		out = append(out, 0, 0, 0, 0, 0, 0, 0, 0)
		out = append(out, `{"code":0,"language":"GO","version":463,"opaque":`...)
		out = strconv.AppendInt(out, int64(op), 10)
		out = append(out, `,"flag":1,"extFields":{"msgId":"7F00000100002A9F0000000000000000","queueId":"0","queueOffset":"0"},"serializeTypeCurrentRPC":"JSON"}`...)
		binary.BigEndian.PutUint32(out[o:], uint32(len(out)-o-4))
		binary.BigEndian.PutUint32(out[o+4:], uint32(len(out)-o-8))
		if r.Buffered() < 4 { // no more requests are buffered: store the batch, then respond
			st.append(batch)
			w.Write(out)
			w.Flush()
			batch, out = batch[:0], out[:0]
		}
	}
}

// number returns the integer that follows key in a JSON header.
func number(header []byte, key string) (n int) {
	_, rest, _ := bytes.Cut(header, []byte(key))
	for ; len(rest) > 0 && '0' <= rest[0] && rest[0] <= '9'; rest = rest[1:] {
		n = 10*n + int(rest[0]-'0')
	}
	return n
}
