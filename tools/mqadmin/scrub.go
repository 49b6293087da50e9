// SPDX-License-Identifier: Apache-2.0

// scrub.go: the command scrub, which makes Brokers check all their files now, and waits for the repairs. Only rocketd has it.
// Codes: 106, 9470, 9471.

package mqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	// The pause between two polls grows from the first to the second value, because a small store is done at once.
	minScrubPoll, maxScrubPoll = 20 * time.Millisecond, time.Second
	scrubProgressEvery         = 5 * time.Second
	// scrubPatience is how long a Broker may fail to respond during its pass, as in a restart or a failover.
	scrubPatience = time.Minute
)

func scrubCommand() *command {
	return &command{
		name: "scrub", text: "Check all files of Brokers for damage now, and wait for the repairs.", run: scrub, bare: true, strict: true,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "One Broker's address"},
			{long: "brokerName", arg: true, text: "All replicas of this replica group"},
			{short: "c", long: "clusterName", arg: true, text: "All replicas in this cluster"},
			{long: "status", text: "Start no pass, and print the current state"},
		},
	}
}

// The values of scrubbedBroker.State.
const (
	scrubIntact      = "intact"
	scrubRepaired    = "repaired"
	scrubDamaged     = "damaged"
	scrubFailed      = "failed"
	scrubUnsupported = "unsupported"
)

// scrubResult is the result of scrub.
type scrubResult struct {
	Brokers []*scrubbedBroker `json:"brokers"`
	Error   string            `json:"error,omitempty"`
}

// scrubbedBroker is the result for one replica.
type scrubbedBroker struct {
	BrokerName string `json:"brokerName,omitempty"`
	BrokerAddr string `json:"brokerAddr"`
	State      string `json:"state"` // empty until the command is done with this Broker
	Error      string `json:"error,omitempty"`
	// Report is the Broker's last. Without --status, it has only the repairs since the command started.
	Report *diagnostics.Integrity `json:"report,omitempty"`

	pass           int64 // the number of the pass to wait for; 0 if none has been started
	repairsSinceMs int64 // of the last report
	seenRepairs    int64 // its RepairCount
	answered       time.Time
}

func (b *scrubbedBroker) label() string {
	if b.BrokerName == "" {
		return b.BrokerAddr
	}
	return b.BrokerName + " " + b.BrokerAddr
}

func scrub(s *session, o parsedOptions) error {
	brokers, missing, err := s.scrubTargets(o)
	if err != nil {
		return err
	}
	if o.has("status") {
		adminclient.Each(brokers, func(_ int, b *scrubbedBroker) { b.readStatus(s) })
		for _, b := range brokers {
			b.print(s)
		}
	} else {
		s.awaitScrubs(o, brokers)
	}
	result, failures := scrubResult{Brokers: brokers}, missing
	for _, b := range brokers {
		if b.Error != "" {
			failures = append(failures, fmt.Errorf("%s: %s", b.label(), b.Error))
		}
	}
	if err = errors.Join(failures...); err != nil {
		result.Error = err.Error()
	}
	return errors.Join(err, s.report(result))
}

// scrubTargets returns the selected Brokers, and an error for each one that the NameServers know, but that is down.
func (s *session) scrubTargets(o parsedOptions) (brokers []*scrubbedBroker, missing []error, err error) {
	given := slices.DeleteFunc([]string{"b", "brokerName", "c"}, func(key string) bool { return !o.has(key) })
	if len(given) != 1 {
		return nil, nil, usageErrorf("Give one of -b, --brokerName and -c")
	}
	if o.has("b") {
		return []*scrubbedBroker{{BrokerAddr: o.text("b")}}, nil, nil
	}
	info, err := s.Clusters()
	if err != nil {
		return nil, nil, err
	}
	selected := func(cluster, name string) bool {
		return (o.has("c") && cluster == o.text("c")) || (o.has("brokerName") && name == o.text("brokerName"))
	}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		addrs := info.BrokerAddrTable[name].BrokerAddrs
		for _, id := range slices.Sorted(maps.Keys(addrs)) {
			if selected(clusterOf(info, name), name) {
				brokers = append(brokers, &scrubbedBroker{BrokerName: name, BrokerAddr: addrs[id]})
			}
		}
	}
	for _, b := range doctor.AbsentBrokers(s.Admin) {
		listed := slices.ContainsFunc(brokers, func(other *scrubbedBroker) bool { return other.BrokerAddr == b.Addr })
		if selected(b.Cluster, b.Name) && !listed {
			missing = append(missing, fmt.Errorf("%s %s: is down, so it was not scrubbed; %s", b.Name, b.Addr, decommissionHint))
		}
	}
	if len(brokers)+len(missing) == 0 {
		return nil, nil, fmt.Errorf("no Broker of %q is registered; the NameServers know the clusters %v and the replica groups %v", o.text(given[0]),
			slices.Sorted(maps.Keys(info.ClusterAddrTable)), slices.Sorted(maps.Keys(info.BrokerAddrTable)))
	}
	return brokers, missing, nil
}

// awaitScrubs starts a pass on each Broker, and prints the progress and each result.
func (s *session) awaitScrubs(o parsedOptions, brokers []*scrubbedBroker) {
	pending, printed := slices.Clone(brokers), s.Clock.Now()
	for pause := minScrubPoll; ; pause = min(2*pause, maxScrubPoll) {
		adminclient.Each(pending, func(_ int, b *scrubbedBroker) { b.poll(s) })
		due := s.Clock.Since(printed) >= scrubProgressEvery
		if due {
			printed = s.Clock.Now()
		}
		for _, b := range pending {
			if b.State != "" {
				b.print(s)
			} else if due {
				s.printf("%s: %s\n", b.label(), i18n.English.Text(doctor.DescribeScrub(b.Report)))
			}
		}
		if pending = slices.DeleteFunc(pending, func(b *scrubbedBroker) bool { return b.State != "" }); len(pending) == 0 {
			return
		}
		if !s.pauseFor(o, pause) {
			break
		}
	}
	for _, b := range pending {
		b.State, b.Error = scrubFailed, "the scrub has not ended yet, and goes on; follow it with --status"
		b.print(s)
	}
}

func (b *scrubbedBroker) call(s *session, code int32) (*diagnostics.Integrity, error) {
	report, err := adminclient.Decode[diagnostics.Integrity](s.CallBroker(b.BrokerAddr, adminclient.Request(code, protocol.Empty{})))
	if err == nil {
		b.answered = s.Clock.Now()
	}
	return report, err
}

func (b *scrubbedBroker) readStatus(s *session) {
	report, err := b.call(s, protocol.GetScrubStatus)
	if err != nil {
		b.fail(err)
		return
	}
	b.Report = report
	b.conclude()
}

// poll starts the pass or reads its progress, and sets State when the pass and its repairs have ended.
func (b *scrubbedBroker) poll(s *session) {
	code := protocol.GetScrubStatus
	if b.pass == 0 {
		code = protocol.StartScrub
	}
	report, err := b.call(s, code)
	if err != nil {
		if b.Report == nil || s.Clock.Since(b.answered) >= scrubPatience {
			b.fail(err)
		}
		return
	}
	b.update(report)
	reached := func(p *diagnostics.ScrubPass) bool { return p != nil && p.Number >= b.pass }
	switch {
	case code == protocol.StartScrub && report.Running != nil:
		b.pass = report.Running.Number
	case reached(report.Last):
		if !report.Repairing {
			b.conclude()
		}
	case !reached(report.Running): // the Broker has crashed before it saved the request
		b.pass = 0
	}
}

// update adds the new repairs of a report to those that the command has seen. A Broker forgets them when it restarts.
func (b *scrubbedBroker) update(report *diagnostics.Integrity) {
	earlier := cmp.Or(b.Report, &diagnostics.Integrity{})
	added := report.RepairCount
	if b.Report == nil {
		added = 0
	} else if report.RepairsSinceMs == b.repairsSinceMs {
		added = max(added-b.seenRepairs, 0)
	}
	b.Report, b.repairsSinceMs, b.seenRepairs = report, report.RepairsSinceMs, report.RepairCount
	report.Repairs = append(earlier.Repairs, report.Repairs[max(len(report.Repairs)-int(added), 0):]...)
	report.RepairCount = earlier.RepairCount + added
}

func (b *scrubbedBroker) fail(err error) {
	b.State, b.Error = scrubFailed, adminclient.ReasonOf(err)
	if adminclient.CodeOf(err) == protocol.RequestCodeNotSupported {
		b.State, b.Error = scrubUnsupported, "scrub is unsupported: this Broker runs Apache RocketMQ, or rocketd before 0.4.0"
	}
}

func (b *scrubbedBroker) conclude() {
	switch r := b.Report; {
	case r.DamagedRanges > 0:
		b.State, b.Error = scrubDamaged, fmt.Sprintf("%d bytes of the commit log are not repaired", r.DamagedBytes)
	case r.FailedPass() != nil:
		b.State, b.Error = scrubFailed, "cannot check all files: "+r.FailedPass().Error
	case r.RepairCount > 0:
		b.State = scrubRepaired
	default:
		b.State = scrubIntact
	}
}

func (b *scrubbedBroker) print(s *session) {
	r := b.Report
	if r == nil {
		s.printf("%s: %s\n", b.label(), b.State)
		return
	}
	s.printf("%s: %s; %s\n", b.label(), b.State, i18n.English.Text(doctor.DescribeScrub(r)))
	for _, repair := range r.Repairs {
		s.printf("  %s\n", i18n.English.Text(doctor.DescribeRepair(repair)))
	}
	if more := r.RepairCount - int64(len(r.Repairs)); more > 0 {
		s.printf("  and %d more repairs, which store.log and broker.log list\n", more)
	}
	for _, damage := range r.Damage {
		s.printf("  %s\n", i18n.English.Text(doctor.DescribeDamage(damage)))
	}
	if more := r.DamagedRanges - len(r.Damage); more > 0 {
		s.printf("  and %d more damaged ranges, which store.log lists\n", more)
	}
}
