// SPDX-License-Identifier: Apache-2.0

// redrive.go: the command redrive, which delivers a group's dead letters to it again, or discards them. Only rocketd has it.
// Codes: 9485, 9486, 9487.

package mqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const (
	redrivePatience         = 2 * time.Minute // outlasts a failover or a restart
	redriveProgressInterval = 2 * time.Second
)

func redriveCommand() *command {
	c := &command{
		name: "redrive", class: "RedriveSubCommand", run: redrive, strict: true,
		text: "Deliver a group's dead letters to that group again, or discard them.",
		options: []option{
			{short: "g", long: "group", arg: true, required: true, text: "The consumer group"},
			{short: "t", long: "topic", arg: true, text: "Select the messages of this topic"},
			{long: "tag", arg: true, text: "Select the messages with this tag"},
			{short: "k", long: "key", arg: true, text: "Select the messages with this key"},
			{short: "i", long: "msgId", arg: true, text: "Select the messages with these IDs, separated by commas"},
			{short: "b", long: "begin", arg: true, text: "Select those that failed since this time: 2026-01-31#13:00:00:000, milliseconds, or an age such as 2h or 7d"},
			{short: "e", long: "end", arg: true, text: "Select those that failed up to this time"},
			{long: "state", arg: true, text: "Select these states, separated by commas: new (default), discarded, redriven"},
			{long: "dry-run", text: "Count the selected dead letters, but change nothing"},
			{long: "list", arg: true, text: "Also print the first N selected dead letters of each Broker"},
			{long: "discard", text: "Mark the selected dead letters as discarded instead of delivering them"},
			{long: "rate", arg: true, text: "Dead letters per second, on all Brokers together. Default: no limit"},
			{long: "consumer", arg: true, text: "remoting or grpc: the kind of the group's consumers, if the Broker cannot tell"},
			{long: "timeout", arg: true, text: "How long to wait for a Broker that is down. Default: 2m"},
		},
	}
	for i := range c.options {
		c.options[i].once = true
	}
	return c
}

// redriveResult is the JSON result of redrive.
type redriveResult struct {
	Group    string          `json:"group"`
	DryRun   bool            `json:"dryRun"`
	Discard  bool            `json:"discard"`
	Selected int64           `json:"selected"`
	Changed  int64           `json:"changed"`
	Brokers  []redriveBroker `json:"brokers"`
	Error    string          `json:"error,omitempty"`
}

type redriveBroker struct {
	BrokerName string                  `json:"brokerName"`
	Counts     deadletter.Counts       `json:"counts"` // of the whole queue, afterwards
	Topics     []deadletter.TopicCount `json:"topics"`
	Letters    []deadletter.Letter     `json:"letters,omitempty"`
}

func redrive(s *session, o parsedOptions) error {
	job, err := s.redriveJob(o)
	if err != nil {
		return err
	}
	if o.has(maxSecondsKey) {
		ctx, cancel := clockwork.WithTimeout(s.Ctx, s.Clock, s.maxTime)
		defer cancel()
		s.Ctx = ctx
	}
	result := redriveResult{Group: job.Group, DryRun: o.has("dry-run"), Discard: o.has("discard")}
	job.Progress = s.redriveProgress(func(n int64) string { return fmt.Sprintf("Selected %d so far.", n) })
	preview, err := s.PreviewDeadLetters(job)
	if len(preview.Parts) == 0 && adminclient.CodeOf(err) == protocol.TopicNotExist {
		return fmt.Errorf("no running Broker has the topic %s: the group has had no dead letter, or its name is wrong", message.DLQTopic(job.Group))
	} else if len(preview.Scopes()) == 0 {
		return cmp.Or(errors.Join(redriveFailures(preview)...), err)
	}
	s.printPreview(preview, result.Discard)
	result.Selected = preview.Count()
	failures, last := append(redriveFailures(preview), s.downGroupsBeside(preview)...), preview
	if result.Selected == 0 && len(failures) == 0 {
		failures = s.unknownLetters(job)
	}
	if !result.DryRun && s.Ctx.Err() == nil {
		verb, change := "Redrove", s.RedriveDeadLetters
		if result.Discard {
			verb, change = "Discarded", s.DiscardDeadLetters
		}
		job.Scopes, job.List = preview.Scopes(), 0
		job.Progress = s.redriveProgress(func(n int64) string { return fmt.Sprintf("%s %d of %d so far.", verb, n, result.Selected) })
		last, _ = change(job) // its parts have the errors
		result.Changed, failures = last.Count(), append(failures, redriveFailures(last)...)
		s.printf("%s %d of %d dead letters of %s.\n", verb, result.Changed, result.Selected, job.Group)
	} else if result.DryRun {
		s.printf("Dry run: %d dead letters of %s are selected.\n", result.Selected, job.Group)
	}
	if !result.Discard {
		failures = append(failures, redriveProblems(last)...)
	}
	if s.Ctx.Err() != nil {
		failures = []error{errors.New("stopped before the end; repeat the command to continue")}
	}
	for _, p := range preview.Parts {
		for _, later := range last.Parts {
			if later.BrokerName == p.BrokerName && later.Queue.End > 0 {
				p.Queue = later.Queue
			}
		}
		if p.Done {
			result.Brokers = append(result.Brokers, redriveBroker{p.BrokerName, p.Queue.Counts, p.Topics, p.Letters})
			s.printf("%s has %d new, %d redriven and %d discarded.\n", p.BrokerName, p.Queue.Counts.New, p.Queue.Counts.Redriven, p.Queue.Counts.Discarded)
		}
	}
	for _, failure := range failures {
		s.fail(failure)
		result.Error = strings.TrimSpace(result.Error + "\n" + failure.Error())
	}
	return s.report(result)
}

// unknownLetters returns an error if a job names a key or IDs that no dead letter has, in any state.
func (s *session) unknownLetters(job adminclient.DeadLetterJob) []error {
	if job.Selection.Key == "" && job.Selection.IDs == nil {
		return nil
	}
	job.Selection = deadletter.Selection{States: deadletter.States, Key: job.Selection.Key, IDs: job.Selection.IDs}
	found, err := s.PreviewDeadLetters(job)
	switch {
	case found.Count() > 0:
		return nil
	case err != nil:
		return []error{err}
	case job.Selection.IDs == nil:
		return []error{fmt.Errorf("no dead letter of %s has the key %q; -k takes one key", job.Group, job.Selection.Key)}
	case job.Selection.Key == "":
		return []error{fmt.Errorf("no dead letter of %s has one of these IDs", job.Group)}
	}
	return []error{fmt.Errorf("no dead letter of %s has both this key and one of these IDs", job.Group)}
}

func (s *session) redriveJob(o parsedOptions) (job adminclient.DeadLetterJob, err error) {
	if o.has(operandKey) {
		return job, usageErrorf("Unexpected argument %q; separate several IDs or states by commas", o[operandKey])
	}
	for _, opt := range redriveCommand().options {
		if opt.arg && o.has(opt.key()) && o.text(opt.key()) == "" { // as from an unset shell variable; it must not select everything
			return job, usageErrorf("--%s is empty", opt.long)
		}
	}
	if tag := o.text("tag"); tag == "*" || strings.Contains(tag, "||") {
		return job, usageErrorf("--tag takes one tag, not a subscription's expression; omit it to select all tags")
	}
	list := func(key string) []string {
		return strings.FieldsFunc(o.text(key), func(r rune) bool { return r == ',' || r <= ' ' })
	}
	job.Group, job.Consumer = o.text("g"), deadletter.Consumer(strings.ToLower(o.text("consumer")))
	job.Selection = deadletter.Selection{Topic: o.text("t"), Tag: o.text("tag"), Key: o.text("k")}
	if o.has("i") {
		job.Selection.IDs = append([]string{}, list("i")...)
	}
	for _, name := range list("state") {
		state := deadletter.State(strings.ToLower(name))
		if o.has("discard") && state != deadletter.New {
			return job, usageErrorf("Only new dead letters can be discarded")
		}
		job.Selection.States = append(job.Selection.States, state)
	}
	var errs [5]error
	job.Selection.BeginMs, errs[0] = s.timeOrAge(o, "b")
	job.Selection.EndMs, errs[1] = s.timeOrAge(o, "e")
	job.Rate, errs[2] = positiveOption(o, "rate")
	job.List, errs[3] = positiveOption(o, "list")
	job.Patience, errs[4] = o.duration("timeout", redrivePatience)
	if err := cmp.Or(errs[:]...); err != nil {
		return job, err
	}
	if err := (&deadletter.Request{Selection: job.Selection, Consumer: job.Consumer}).Validate(); err != nil {
		return job, usageErrorf("Invalid options: %v", err)
	}
	return job, nil
}

// timeOrAge returns 0 without the option, and otherwise at least 1.
func (s *session) timeOrAge(o parsedOptions, key string) (int64, error) {
	if !o.has(key) {
		return 0, nil
	}
	if age, err := time.ParseDuration(o.text(key)); err == nil && age > 0 {
		return max(s.Clock.Now().Add(-age).UnixMilli(), 1), nil
	}
	if number, inDays := strings.CutSuffix(o.text(key), "d"); inDays {
		if days, err := parseInt32(number); err == nil && days > 0 {
			return max(s.Clock.Now().UnixMilli()-int64(days)*(24*time.Hour).Milliseconds(), 1), nil
		}
	}
	if listed, err := time.ParseInLocation(time.DateTime, o.text(key), time.Local); err == nil { // as --list prints it
		if key == "e" {
			listed = listed.Add(time.Second - time.Millisecond)
		}
		return max(listed.UnixMilli(), 1), nil
	}
	ms, err := s.parseTime(o.text(key))
	if err != nil {
		return 0, usageErrorf("-%s must be like 2026-01-31#13:00:00:000, milliseconds, or an age such as 2h or 7d, not %q", key, o.text(key))
	}
	return max(ms, 1), nil
}

// positiveOption returns 0 without the option.
func positiveOption(o parsedOptions, key string) (int, error) {
	n, err := parseInt32(o.text(key))
	if o.has(key) && (err != nil || n <= 0) {
		return 0, usageErrorf("--%s must be a number above 0, not %q", key, o.text(key))
	}
	return int(n), nil
}

// redriveProgress returns a function that prints a line to standard error at intervals.
func (s *session) redriveProgress(line func(count int64) string) func(*adminclient.DeadLetterResult) {
	printed := s.Clock.Now()
	return func(r *adminclient.DeadLetterResult) {
		if s.Clock.Since(printed) < redriveProgressInterval {
			return
		}
		printed = s.Clock.Now()
		texts := []string{line(r.Count())}
		for _, p := range r.Parts {
			if p.Err != nil {
				texts = append(texts, fmt.Sprintf("Waiting for %s: %s.", p.BrokerName, adminclient.ReasonOf(p.Err)))
			}
		}
		s.printError(escape(strings.Join(texts, " ")))
	}
}

func (s *session) printPreview(preview *adminclient.DeadLetterResult, discard bool) {
	if preview.Count() == 0 {
		return
	}
	const row = "%-20s  %-32s  %-10v  %s\n"
	s.printf(row, "#Broker Name", "#Topic", "#Selected", "#Destination")
	for _, p := range preview.Parts {
		for _, t := range p.Topics {
			destination := cmp.Or(t.RetryTopic, "none")
			if discard {
				destination = "discard"
			}
			s.printf(row, p.BrokerName, cmp.Or(t.Topic, "-"), t.Count, destination)
		}
	}
	const letterRow = "%-20s  %-34s  %-19s  %-9s  %-20s  %-12s  %s\n"
	titled := false
	for _, p := range preview.Parts {
		for _, l := range p.Letters {
			if !titled {
				s.printf("\n"+letterRow, "#Broker Name", "#Message ID", "#Dead Since", "#State", "#Topic", "#Tag", "#Keys")
			}
			titled = true
			s.printf(letterRow, p.BrokerName, l.MessageID, formatTime(l.DeadMs, time.DateTime), string(l.State),
				cmp.Or(l.Topic, "-"), cmp.Or(l.Tag, "-"), l.Keys)
		}
	}
}

// downGroupsBeside returns an error for each replica group that is missing from the route because it is down. A user who may not
// list the clusters gets none.
func (s *session) downGroupsBeside(preview *adminclient.DeadLetterResult) (failures []error) {
	info, err := s.Clusters()
	if err != nil {
		return nil
	}
	for _, cluster := range slices.Sorted(maps.Keys(info.ClusterAddrTable)) {
		if slices.ContainsFunc(preview.Parts, func(p *adminclient.DeadLetterPart) bool {
			return slices.Contains(info.ClusterAddrTable[cluster], p.BrokerName)
		}) {
			_ = s.eachDownGroup(info, cluster, func(err error) { failures = append(failures, err) }) // as for s.Clusters
		}
	}
	return failures
}

// redriveFailures returns an error for each Broker on which a job is incomplete.
func redriveFailures(r *adminclient.DeadLetterResult) (failures []error) {
	for _, p := range r.Parts {
		switch code := adminclient.CodeOf(p.Err); {
		case code == protocol.RequestCodeNotSupported:
			failures = append(failures, fmt.Errorf("%s cannot redrive dead letters: it needs rocketd 0.4.0 or later", p.BrokerName))
		case code == protocol.NoPermission:
			failures = append(failures, fmt.Errorf("%s: %w", p.BrokerName, p.Err))
		case p.Err != nil:
			failures = append(failures, fmt.Errorf("%s: %s; repeat the command to continue", p.BrokerName, adminclient.ReasonOf(p.Err)))
		}
	}
	return failures
}

var redriveRemedies = map[deadletter.Problem]string{
	deadletter.NoGroup:         "; create it with updateSubGroup",
	deadletter.UnknownConsumer: "; add --consumer remoting or --consumer grpc",
	deadletter.RetryUnreadable: "; change that with updateTopicPerm",
}

// redriveProblems returns an error for each set of selected dead letters that cannot be redriven.
func redriveProblems(r *adminclient.DeadLetterResult) (problems []error) {
	for _, p := range r.Parts {
		for _, t := range p.Topics {
			if t.Problem != "" {
				problems = append(problems, fmt.Errorf("%s: %d dead letters of %s cannot be redriven: %s%s",
					p.BrokerName, t.Count, cmp.Or(t.Topic, "an unknown topic"), t.Problem.Text(), redriveRemedies[t.Problem]))
			}
		}
		if p.Unreadable > 0 {
			problems = append(problems, fmt.Errorf("%s: %d dead letters are damaged and cannot be redriven", p.BrokerName, p.Unreadable))
		}
	}
	return problems
}
