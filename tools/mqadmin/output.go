// SPDX-License-Identifier: Apache-2.0

// output.go: `--output json` prints a command's result as one JSON document instead of Java's text. Java has no such
// option. `-o json` is a synonym for commands that have no -o of their own.

package mqadmin

import (
	"errors"
	"io"
	"os"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/tools/adminclient"
)

const outputKey = "output" // the option's key in parsedOptions

// globalOption returns the key of token if it is one of the options that rocketd adds to every command, or else "".
func (p *parser) globalOption(token string) string {
	switch name, _, _ := strings.Cut(token, "="); {
	case name == "--"+outputKey, name == "-o" && p.byShort("o") == nil:
		return outputKey
	case name == "--"+maxSecondsKey:
		return maxSecondsKey
	}
	return ""
}

func (p *parser) takeGlobal(token string) error {
	if err := p.take(&option{long: p.globalOption(token), arg: true}); err != nil {
		return err
	}
	if _, value, assigned := strings.Cut(token, "="); assigned {
		p.value(value)
	}
	return nil
}

// wantsJSON reports whether --output selects JSON.
func (g parsedOptions) wantsJSON() (bool, error) {
	switch form := g.text(outputKey); {
	case !g.has(outputKey), strings.EqualFold(form, "text"):
		return false, nil
	case strings.EqualFold(form, "json"):
		return true, nil
	default:
		return false, usageErrorf("The output must be json or text, not %q", form)
	}
}

// outcome collects the result of a command, which determines the exit code and the JSON error document.
type outcome struct {
	json        io.Writer // where the JSON result is written; nil for text output
	reported    bool
	failed      bool   // an error occurred that Java prints without failing the command
	abortReason string // why the command did nothing

	missedBrokers []string // addresses of the Brokers on which a change failed
}

// report prints the result if the output is JSON. Repeating commands print one document for each round.
func (o *outcome) report(result any) error {
	if o.json == nil || o.abortReason != "" {
		return nil
	}
	o.reported = true
	return writeJSON(o.json, result)
}

// failedResult is the JSON document of a failed command.
type failedResult struct {
	Code  *int32 `json:"code,omitempty"` // the server's response code
	Error string `json:"error"`

	Missed []string `json:"missedBrokers,omitempty"` // the Brokers on which a change failed
}

// end prints a failedResult if the output is JSON and the command has not reported a result.
func (o *outcome) end(err error) error {
	if o.json == nil || o.reported {
		return nil
	}
	result := failedResult{Error: o.abortReason, Missed: o.missedBrokers}
	if err != nil {
		result.Error = adminclient.ReasonOf(err)
	}
	if code := adminclient.CodeOf(err); code >= 0 {
		result.Code = &code
	}
	return writeJSON(o.json, result)
}

func writeJSON(w io.Writer, v any) error {
	text, err := fastjson.MarshalPretty(v)
	if err == nil {
		_, err = w.Write(append(text, '\n'))
	}
	return err
}

// writeInto writes a file into folder, creating the folder if necessary. The folder is often world-writable and names
// come from clients, so a symlink or a name that leads outside it is rejected. Other users cannot read a new file.
func writeInto(folder, name string, content []byte) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	return errors.Join(root.WriteFile(name, content, 0o640), root.Close())
}

// messageStream prints a JSON document incrementally, one message at a time: {"messages": […], "queues": […], "tags":
// {…}}. With text output it does nothing.
type messageStream struct {
	*outcome
	queues   []scannedQueue
	tags     map[string]int
	begun    bool
	writeErr error // the first write error
}

// scannedQueue records how far a queue was read.
type scannedQueue struct {
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
	MinOffset  int64  `json:"minOffset"`
	MaxOffset  int64  `json:"maxOffset"`
	NextOffset int64  `json:"nextOffset"`
}

func (o *outcome) stream() *messageStream {
	return &messageStream{outcome: o, queues: []scannedQueue{}}
}

func (s *messageStream) message(v adminclient.MessageView) {
	if s.json == nil || s.writeErr != nil {
		return
	}
	before := ",\n"
	if !s.begun {
		before = "{\"messages\":[\n"
	}
	s.begun, s.reported = true, true
	s.write(before, v)
}

func (s *messageStream) write(before string, v any) {
	text, err := fastjson.Marshal(v)
	if err == nil {
		_, err = s.json.Write(append([]byte(before), text...))
	}
	if s.writeErr == nil {
		s.writeErr = err
	}
}

func (s *messageStream) queue(q scannedQueue) { s.queues = append(s.queues, q) }

// end completes the document. If err occurred before the first message, nothing is printed and the caller reports it.
func (s *messageStream) end(err error) error {
	if s.json == nil || err != nil && !s.begun {
		return err
	}
	if !s.begun {
		_, s.writeErr = io.WriteString(s.json, "{\"messages\":[")
	}
	s.reported = true
	s.write("],\n\"queues\":", s.queues)
	if s.tags != nil {
		s.write(",\n\"tags\":", s.tags)
	}
	if err != nil {
		s.write(",\n\"error\":", adminclient.ReasonOf(err))
	}
	if _, writeErr := io.WriteString(s.json, "}\n"); s.writeErr == nil {
		s.writeErr = writeErr
	}
	if err == nil {
		err = s.writeErr
	}
	return err
}
