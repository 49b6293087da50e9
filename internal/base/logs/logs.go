// SPDX-License-Identifier: Apache-2.0

// Package logs writes the rotated server log files, with the same names as Apache RocketMQ: one file per component,
// with lines of the form "time level component - message key=value".
package logs

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/rs/zerolog"
	"gopkg.in/natefinch/lumberjack.v2"

	"rocketd/internal/base/advice"
	"rocketd/internal/base/run"
)

// Rotation limits, the same as in Apache RocketMQ's logback configuration.
const (
	maxFileMB   = 128
	maxOldFiles = 10
)

// maxQueued is how many events are buffered while a write is blocked on the disk. Further events are dropped.
const maxQueued = 10_000

// partFiles lists the components (the "part" field) with their own log file. All others use the server's main file.
var partFiles = map[string]string{"store": "store", "remoting": "remoting", "namesrv": "namesrv"}

// Files is a set of log files in one directory, each created at its first event. Events are written one at a time. A
// slow disk blocks only the goroutine that is writing: events from others are queued, and their callers continue.
type Files struct {
	dir, main string

	mu      sync.Mutex
	idle    *sync.Cond // on mu; signaled when writing becomes false
	writing bool
	queue   []event
	dropped int // events dropped because the queue was full

	// The fields below are used only by the goroutine that is currently writing to the files.
	open   map[string]*lumberjack.Logger
	format map[string]io.Writer
	copy   io.Writer // second destination for log lines, such as stdout; nil unless CopyTo was called
	failed bool      // a log write error was already printed to stderr; later ones are ignored
}

type event struct {
	json     []byte
	fileOnly bool   // write the event only to its log file, without a copy to stdout
	file     string // file name; if empty, it is chosen by the event's component
}

// Open returns the log files in dir. Components without their own file log to main + ".log".
func Open(dir, main string) *Files {
	f := &Files{dir: dir, main: main, open: map[string]*lumberjack.Logger{}, format: map[string]io.Writer{}}
	f.idle = sync.NewCond(&f.mu)
	return f
}

// CopyTo also writes every log line to out. In a container, operators read the log from standard output.
func (f *Files) CopyTo(out io.Writer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.awaitIdle()
	f.copy = lines(out)
}

// awaitIdle waits until no write is in progress. The caller holds mu.
func (f *Files) awaitIdle() {
	for f.writing {
		f.idle.Wait()
	}
}

// Logger returns a logger that writes each event to the log file of its component (the "part" field).
func (f *Files) Logger() zerolog.Logger { return newLogger(f) }

// FileOnly returns a logger that writes only to the log files, for messages already printed to the terminal.
func (f *Files) FileOnly() zerolog.Logger { return newLogger(fileOnlyWriter{f, ""}) }

// InProxyLog returns a logger that writes only to proxy.log, for lines that are already in broker.log.
func (f *Files) InProxyLog() zerolog.Logger { return newLogger(fileOnlyWriter{f, proxyFile}) }

// proxyFile is the main log file of a standalone Proxy. An embedded Proxy writes to both this file and the Broker's.
const proxyFile = "proxy"

func newLogger(w io.Writer) zerolog.Logger {
	zerolog.TimeFieldFormat = "2006-01-02T15:04:05.000Z07:00"
	return zerolog.New(w).Level(zerolog.InfoLevel).With().Timestamp().Logger()
}

type fileOnlyWriter struct {
	files *Files
	file  string
}

func (a fileOnlyWriter) Write(json []byte) (int, error) {
	a.files.add(event{json, true, a.file})
	return len(json), nil
}

// Write logs one event in zerolog's JSON format.
func (f *Files) Write(json []byte) (int, error) {
	f.add(event{json: json})
	return len(json), nil
}

// add writes an event, or queues it without blocking if another goroutine is writing.
func (f *Files) add(e event) {
	f.mu.Lock()
	switch {
	case f.writing && len(f.queue) == maxQueued:
		f.dropped++
		f.mu.Unlock()
		return
	case f.writing:
		f.queue = append(f.queue, event{bytes.Clone(e.json), e.fileOnly, e.file})
		f.mu.Unlock()
		return
	}
	f.writing = true
	f.mu.Unlock()
	f.write(e)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.queue) > 0 {
		run.Spawn("log", f.drainQueue)
		return
	}
	f.endWriting()
}

// endWriting clears the writing flag, so that another goroutine can write. The caller holds mu.
func (f *Files) endWriting() {
	f.writing = false
	f.idle.Broadcast()
}

// drainQueue writes queued events until the queue is empty.
func (f *Files) drainQueue() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.queue) > 0 {
		next, dropped := f.queue, f.dropped
		f.queue, f.dropped = nil, 0
		f.mu.Unlock()
		for _, e := range next {
			f.write(e)
		}
		if dropped > 0 {
			var warning bytes.Buffer
			log := newLogger(&warning)
			log.Warn().Int("events", dropped).Msg("writing to the log file was blocked, so some log lines were dropped")
			f.write(event{json: warning.Bytes()})
		}
		f.mu.Lock()
	}
	f.endWriting()
}

// write appends one event to its file. Only the goroutine that set writing may call it.
func (f *Files) write(e event) {
	if f.copy != nil && !e.fileOnly {
		_, _ = f.copy.Write(e.json) // ignore errors such as a closed stdout; the log file still gets the event
	}
	file := cmp.Or(e.file, f.fileOf(e.json))
	_, err := f.writer(file).Write(e.json)
	if err == nil && file == f.main && file != proxyFile && bytes.Contains(e.json, proxyPart) {
		_, err = f.writer(proxyFile).Write(e.json)
	}
	if err != nil && !f.failed {
		f.failed = true
		reason := err.Error()
		if owner := advice.Owner(f.dir); owner != "" {
			reason += ": " + owner
		}
		fmt.Fprintf(os.Stderr, "The log in %s cannot be written: %s\n", f.dir, reason)
	}
}

var partKey, proxyPart = []byte(`"part":"`), []byte(`"part":"proxy"`)

// fileOf returns the file for an event's "part" field. If nested loggers set the field twice, the last one wins. The
// search cannot match inside a value, where quotes are escaped.
func (f *Files) fileOf(event []byte) string {
	_, part, found := bytes.CutLast(event, partKey)
	if !found {
		return f.main
	}
	if before, _, ok := bytes.Cut(part, []byte{'"'}); ok {
		if string(before) == "metrics" { // one metrics file per server
			return f.main + "_metrics"
		}
		if file, ok := partFiles[string(before)]; ok {
			return file
		}
		if string(before) == "audit" {
			return auditFile(f.main)
		}
	}
	return f.main
}

// auditFile returns the name of the audit log. A Broker uses Java's name. Other servers use their own, because they may
// share the directory and two processes cannot rotate one file.
func auditFile(main string) string {
	if main == "broker" {
		return "auth_audit"
	}
	return main + "_audit"
}

// writer returns the writer for a file, creating it if necessary. Only write calls it.
func (f *Files) writer(file string) io.Writer {
	if w := f.format[file]; w != nil {
		return w
	}
	out := &lumberjack.Logger{Filename: filepath.Join(f.dir, file+".log"), MaxSize: maxFileMB, MaxBackups: maxOldFiles, LocalTime: true}
	w := lines(out)
	f.open[file], f.format[file] = out, w
	return w
}

// lines returns a writer that formats JSON events as human-readable lines.
func lines(out io.Writer) io.Writer {
	return zerolog.ConsoleWriter{
		Out:           out,
		NoColor:       true,
		TimeFormat:    "2006-01-02 15:04:05.000",
		PartsOrder:    []string{zerolog.TimestampFieldName, zerolog.LevelFieldName, "part", zerolog.MessageFieldName},
		FieldsExclude: []string{"part"},
		FormatLevel:   func(v any) string { return strings.ToUpper(text(v, "info")) },
		FormatPartValueByName: func(v any, _ string) string {
			return text(v, "main") + " -"
		},
	}
}

func text(v any, absent string) string {
	if s, ok := v.(string); ok {
		return s
	}
	return absent
}

// Close closes the files. A later event opens its file again.
func (f *Files) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.awaitIdle()
	var failure error
	for _, file := range f.open {
		if err := file.Close(); err != nil && failure == nil {
			failure = err
		}
	}
	return failure
}
