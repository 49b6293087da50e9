// SPDX-License-Identifier: Apache-2.0

// drain.go: the command drainBroker, which empties a replica group before it is removed. Only rocketd has it. The state
// is stored on the Broker, so the command can be repeated. Codes: 11, 14, 17, 21, 28, 30, 31, 105, 106, 9472, 9473.

package mqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/version"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const (
	defaultDrainTimeout = 10 * time.Minute
	// defaultQuietPeriod covers a client's route refresh (30 s) after that of its Proxy (5 s), with a margin.
	defaultQuietPeriod = 45 * time.Second
	drainPollSeconds   = 2
	maxDrainLines      = 20 // entries in one progress report; the final report has all
)

func drainBrokerCommand() *command {
	return &command{
		name: "drainBroker", text: "Stop sends to a replica group, and wait until it holds no pending message.", run: drainBroker, bare: true, strict: true,
		options: []option{
			{short: "b", long: "brokerName", arg: true, required: true, text: "The name of the replica group"},
			{long: "timeout", arg: true, text: "Fail after this time, 10m by default. Repeat the command to continue"},
			{long: "quietPeriod", arg: true, text: "Reject sends once none has arrived for this time, 45s by default"},
			{long: "ignoreTopic", arg: true, text: "Abandon the messages of these topics, separated by commas"},
			{long: "ignoreGroup", arg: true, text: "Do not wait for these consumer groups, separated by commas"},
			{long: "abandonDeadLetters", text: "Abandon dead letters, and half messages that have run out of checks"},
			{long: "abandonReserved", text: "Abandon consumed messages that are within their topic's reserve.time"},
			{long: "force", text: "Drain even the last writable replica group of a topic"},
			{long: "undo", text: "Make the replica group writable again"},
		},
	}
}

// drainResult is the result of drainBroker.
type drainResult struct {
	BrokerName string                  `json:"brokerName"`
	State      string                  `json:"state"`
	Drained    bool                    `json:"drained"`
	Remaining  []diagnostics.Remaining `json:"remaining"`
	Abandoned  []diagnostics.Remaining `json:"abandoned"`
	Error      string                  `json:"error,omitempty"`

	Transactions []adminclient.OpenTransaction `json:"undecidedTransactions,omitempty"`
}

// drainSession is one run of the command.
type drainSession struct {
	*session
	drainResult
	o           parsedOptions
	quietPeriod time.Duration

	seen     bool   // a NameServer has listed the replica group
	stored   string // the state that the master has confirmed as replicated in this run
	emptyAt  string // the master and the end of its commit log, if the previous round found nothing
	progress string // the text printed last
	advice   string // about the undecided transactions that the drain waits for
}

var errNoDrainMaster = errors.New("the replica group has no master")

// finalError is a failure that waiting cannot fix.
type finalError struct{ error }

func (g parsedOptions) duration(key string, otherwise time.Duration) (time.Duration, error) {
	if !g.has(key) {
		return otherwise, nil
	}
	d, err := time.ParseDuration(g.text(key))
	if err != nil || d <= 0 {
		return 0, usageErrorf("--%s must be a duration such as 90s or 10m, not %q", key, g.text(key))
	}
	return d, nil
}

func drainBroker(s *session, o parsedOptions) error {
	timeout, timeoutErr := o.duration("timeout", defaultDrainTimeout)
	quietPeriod, err := o.duration("quietPeriod", defaultQuietPeriod)
	if err = errors.Join(timeoutErr, err); err != nil {
		return err
	}
	if len(s.Names) == 0 {
		return adminclient.ErrNoNames()
	}
	d := &drainSession{session: s, o: o, quietPeriod: quietPeriod}
	d.BrokerName, d.Remaining, d.Abandoned = o.text("b"), []diagnostics.Remaining{}, []diagnostics.Remaining{}
	for {
		err = d.round()
		if _, final := errors.AsType[finalError](err); err == nil || final || adminclient.CodeOf(err) == protocol.NoPermission {
			break
		}
		if text := fmt.Sprintf("%s: %s\n%s", d.BrokerName, adminclient.ReasonOf(err), listRemaining(d.Remaining, maxDrainLines)+d.advice); text != d.progress {
			d.progress = text
			d.printLines(text)
		}
		if s.Clock.Since(s.started) >= timeout || !s.pause(o, drainPollSeconds) {
			err = fmt.Errorf("%s: gave up after %v: %s\n%sRepeat the command to continue", d.BrokerName,
				s.Clock.Since(s.started).Round(time.Second), adminclient.ReasonOf(err), listRemaining(d.Remaining, len(d.Remaining))+d.advice)
			break
		}
	}
	if err != nil {
		d.Error = err.Error()
	}
	return errors.Join(err, s.report(d.drainResult))
}

func (d *drainSession) printLines(text string) {
	for line := range strings.Lines(text) {
		d.printf("%s\n", strings.TrimSuffix(line, "\n"))
	}
}

// round takes the next step. It returns nil if the command is done, and otherwise what it is waiting for.
func (d *drainSession) round() error {
	emptyAt := d.emptyAt
	d.emptyAt, d.advice, d.Transactions = "", "", nil
	addr, r, err := d.query()
	if err != nil {
		return err
	}
	if d.o.has("undo") {
		if r.State != diagnostics.NotDraining {
			d.warnIfBrokerMovesKeys(d.BrokerName)
		}
		if err = d.set(addr, diagnostics.NotDraining); err == nil {
			d.printf("%s is not draining.\n", d.BrokerName)
		}
		return err
	}
	d.classify(r.Remaining)
	d.findTransactions(addr)
	if err := d.advance(addr, r); err != nil {
		return err
	}
	unread, err := d.unreadByRemoteGroups(r)
	if err != nil {
		return err
	}
	d.classify(append(r.Remaining, unread...))
	if slices.ContainsFunc(d.Remaining, func(r diagnostics.Remaining) bool { return r.Kind == diagnostics.KindReserved }) {
		return errors.New("sends are rejected; waiting for the remaining messages, and for reserved ones to expire (see --abandonReserved)")
	}
	if len(d.Remaining) > 0 {
		return errors.New("sends are rejected; waiting for the remaining messages")
	}
	if d.emptyAt = fmt.Sprint(addr, " ", r.LogEnd); d.emptyAt != emptyAt {
		return errors.New("nothing remains; checking again")
	}
	if err := d.release(); err != nil {
		d.warn(fmt.Errorf("warning: after you have removed %s, run mqadmin releaseBroker -b %s: %w", d.BrokerName, d.BrokerName, err))
	}
	if d.Drained = true; len(d.Abandoned) > 0 {
		d.printLines("Abandoned:\n" + listRemaining(d.Abandoned, len(d.Abandoned)))
	}
	d.printf("%s is drained, and can be removed.\n", d.BrokerName)
	return nil
}

// release lets ordered groups pass the Broker's fences after its removal, as in a replay.
func (d *drainSession) release() error {
	info, err := d.Clusters()
	if err == nil {
		_, err = d.releaseOnOthers(inCluster(info, clusterOf(info, d.BrokerName)), d.BrokerName)
	}
	return err
}

// query finds the master, and returns its address and report.
func (d *drainSession) query() (string, *diagnostics.DrainReport, error) {
	info, err := d.Clusters()
	if err != nil {
		return "", nil, err
	}
	group, known := info.BrokerAddrTable[d.BrokerName]
	if d.seen = d.seen || known; !d.seen {
		return "", nil, finalError{fmt.Errorf("no Broker named %q is registered; the NameServers know %v", d.BrokerName, slices.Sorted(maps.Keys(info.BrokerAddrTable)))}
	}
	addr := group.BrokerAddrs[adminclient.MasterID]
	if addr == "" {
		return "", nil, errNoDrainMaster
	}
	r, err := d.fetchReport(addr, "true")
	if err != nil {
		return "", nil, err
	}
	if r.BrokerName == "" {
		return "", nil, finalError{fmt.Errorf("%s at %s cannot report its pending messages: it runs Apache RocketMQ or an earlier release of rocketd", d.BrokerName, addr)}
	}
	if r.Stored == nil { // its report would omit reserved messages, and the groups that only other Brokers know
		return "", nil, finalError{version.RejectPeer(d.BrokerName)}
	}
	if r.BrokerName != d.BrokerName {
		return "", nil, fmt.Errorf("its address %s now belongs to %s", addr, r.BrokerName)
	}
	d.State = r.State
	return addr, r, nil
}

// fetchReport returns a master's report, which is empty if the master has none. part is the value of diagnostics.DrainField.
func (d *drainSession) fetchReport(addr, part string) (*diagnostics.DrainReport, error) {
	req := adminclient.Request(protocol.GetBrokerRuntimeInfo, protocol.Empty{})
	req.SetField(diagnostics.DrainField, part)
	status, err := adminclient.Decode[protocol.KVTable](d.CallBroker(addr, req))
	if err != nil {
		return nil, err
	}
	r := new(diagnostics.DrainReport)
	return r, fastjson.Unmarshal([]byte(cmp.Or(status.Table[diagnostics.DrainField], "{}")), r)
}

// advance moves the Broker towards the state sealed. It returns nil if the report was made in that state.
func (d *drainSession) advance(addr string, r *diagnostics.DrainReport) error {
	if r.State == diagnostics.NotDraining {
		if d.stored != diagnostics.NotDraining {
			return finalError{fmt.Errorf("%s is writable again: the drain was undone, or a failover has lost it", d.BrokerName)}
		}
		if err := d.checkOtherWriters(addr, true); err != nil {
			return err
		}
		d.warnIfBrokerMovesKeys(d.BrokerName)
		return cmp.Or(d.set(addr, diagnostics.Draining), errors.New("removed from the producers' topic routes"))
	}
	if r.State != d.stored { // the request that set it may have failed before the slaves had it
		if err := d.set(addr, r.State); err != nil {
			return err
		}
	}
	if err := d.checkRoutes(r); err != nil || r.State == diagnostics.Sealed {
		return err
	}
	if r.QuietMs < d.quietPeriod.Milliseconds() {
		return fmt.Errorf("waiting for %v without a send (last topic: %s)", d.quietPeriod, cmp.Or(r.LastSendTopic, "none"))
	}
	if err := d.checkOtherWriters(addr, false); err != nil { // topics may have been created, or other Brokers drained
		return err
	}
	return cmp.Or(d.set(addr, diagnostics.Sealed), errors.New("sends have stopped, and are now rejected"))
}

func (d *drainSession) set(addr, state string) error {
	_, err := d.CallBroker(addr, adminclient.Request(protocol.UpdateAndCreateTopic, protocol.CreateTopicHeader{
		Topic: d.BrokerName, DefaultTopic: message.DefaultTopic, TopicFilterType: protocol.SingleTag, Attributes: "+" + diagnostics.DrainAttribute + "=" + state,
	}))
	if err == nil {
		d.State, d.stored = state, state
	}
	return err
}

// checkRoutes verifies that no NameServer routes producers to the Broker. It uses a topic that all Brokers have.
func (d *drainSession) checkRoutes(r *diagnostics.DrainReport) error {
	if len(r.Unregistered) > 0 {
		return fmt.Errorf("the master cannot register with the NameServers %v", r.Unregistered)
	}
	for _, addr := range d.Names {
		route, err := adminclient.Decode[protocol.TopicRoute](d.CallServer(addr, adminclient.Request(protocol.GetRouteInfoByTopic, protocol.RouteHeader{Topic: message.SelfTestTopic})))
		if err != nil {
			return fmt.Errorf("NameServer %s: %s", addr, adminclient.ReasonOf(err))
		}
		if slices.ContainsFunc(route.QueueDatas, func(q protocol.QueueData) bool {
			return q.BrokerName == d.BrokerName && isWritable(q.Perm, q.WriteQueueNums)
		}) {
			return fmt.Errorf("NameServer %s still routes producers to the replica group", addr)
		}
	}
	return nil
}

func isWritable(perm, queues int32) bool { return perm&protocol.PermWrite != 0 && queues > 0 }

// checkOtherWriters verifies that another master accepts the sends to each of the Broker's topics.
func (d *drainSession) checkOtherWriters(addr string, final bool) error {
	if d.o.has("force") {
		return nil
	}
	topics, err := d.TopicsAt(addr)
	if err != nil {
		return err
	}
	info, err := d.Clusters()
	if err != nil {
		return err
	}
	var stranded []string
	for name, topic := range topics.TopicConfigTable {
		if topic == nil || !isWritable(topic.Perm, topic.WriteQueueNums) || isBrokerTopic(name, d.BrokerName, clusterOf(info, d.BrokerName)) {
			continue
		}
		route, err := d.Route(name)
		if err != nil {
			return err
		}
		_, static := topics.TopicQueueMappingDetailMap[name] // its logical queues cannot move
		if static || !slices.ContainsFunc(route.QueueDatas, func(q protocol.QueueData) bool {
			return q.BrokerName != d.BrokerName && isWritable(q.Perm, q.WriteQueueNums) && info.BrokerAddrTable[q.BrokerName].BrokerAddrs[adminclient.MasterID] != ""
		}) {
			stranded = append(stranded, name)
		}
	}
	if len(stranded) == 0 {
		return nil
	}
	slices.Sort(stranded)
	err = fmt.Errorf("no other master can take over the sends to %s from %s: create these topics on another replica group, or use --force", strings.Join(stranded, ", "), d.BrokerName)
	if final {
		return finalError{err}
	}
	return err
}

// isBrokerTopic reports whether a Broker creates a topic for itself or for a consumer group.
func isBrokerTopic(name, broker, cluster string) bool {
	return message.IsSystemTopic(name) || message.IsRetryTopic(name) || message.IsDLQTopic(name) || strings.HasPrefix(name, "RMQ_SYS_") ||
		name == broker || strings.TrimSuffix(name, message.ReplyTopicSuffix) == cluster
}

// classify splits a report's entries into those to wait for and those that the options abandon.
func (d *drainSession) classify(all []diagnostics.Remaining) {
	abandons := map[string]bool{diagnostics.KindDeadLetter: d.o.has("abandonDeadLetters"), diagnostics.KindReserved: d.o.has("abandonReserved")}
	d.Remaining, d.Abandoned = d.Remaining[:0], d.Abandoned[:0]
	for _, r := range all {
		if d.lists("ignoreTopic", r.Topic) || d.lists("ignoreGroup", r.Group) || abandons[r.Kind] {
			d.Abandoned = append(d.Abandoned, r)
		} else {
			d.Remaining = append(d.Remaining, r)
		}
	}
}

// findTransactions lists the transactions that a check has left undecided. They can keep the drain waiting for days.
func (d *drainSession) findTransactions(addr string) {
	if !slices.ContainsFunc(d.Remaining, func(r diagnostics.Remaining) bool { return r.Kind == diagnostics.KindHalf }) {
		return
	}
	open, complete, err := d.OpenTransactions(adminclient.Holder{Name: d.BrokerName, Addr: addr}, adminclient.MaxHalfMessages)
	d.Transactions = slices.DeleteFunc(open, func(t adminclient.OpenTransaction) bool { return !t.Checked || d.lists("ignoreTopic", t.Topic) })
	switch {
	case len(d.Transactions) > 0:
		d.advice = "Undecided transactions:\n" + listTransactions(d.Transactions[:min(len(d.Transactions), maxDrainLines)])
		if !complete || len(d.Transactions) > maxDrainLines {
			d.advice += "  and more\n"
		}
	case err != nil:
		d.advice = "The undecided transactions cannot be listed: " + adminclient.ReasonOf(err) + "\n"
	default:
		return
	}
	d.advice += resolveAdvice(d.BrokerName)
}

// lists reports whether an option's list has a name.
func (d *drainSession) lists(option, name string) bool {
	return slices.Contains(strings.FieldsFunc(d.o.text(option), func(r rune) bool { return r == ',' || r == ' ' }), name)
}

func listRemaining(all []diagnostics.Remaining, limit int) string {
	var text strings.Builder
	for _, r := range all[:min(len(all), limit)] {
		fmt.Fprintf(&text, "  %-11s %8d  topic=%s group=%s\n", r.Kind, r.Count, cmp.Or(r.Topic, "-"), cmp.Or(r.Group, "-"))
	}
	if len(all) > limit {
		fmt.Fprintf(&text, "  and %d more\n", len(all)-limit)
	}
	return text.String()
}
