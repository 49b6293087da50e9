// SPDX-License-Identifier: Apache-2.0

// brokers.go: the list of Brokers, and the change that disables or enables writes to one (wipeWritePerm, addWritePerm).

package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) findBroker(name string) (*doctor.Broker, error) {
	if b := rq.cluster.Serving(name); b != nil {
		return b, nil
	}
	return nil, reject(http.StatusNotFound, i18n.T("There is no Broker {1}.", name))
}

func (rq *request) brokers() (*page, error) {
	s := section{Empty: i18n.T("No Brokers."), Columns: []column{
		textColumn(i18n.T("Broker")), textColumn(i18n.T("Address")), textColumn(i18n.T("Version")), textColumn(i18n.T("State")), numberColumn(i18n.T("In/s")), numberColumn(i18n.T("Delivered/s")),
		textColumn(i18n.T("Disk")), numberColumn(i18n.T("Oldest message")),
	}}
	for _, b := range paged(rq, &s, rq.cluster.Brokers) {
		name := cell{Text: b.Name, Note: i18n.List{i18n.T("slave {1}", b.ID), b.Cluster}}
		switch b.ID {
		case adminclient.MasterID:
			name.Note = i18n.List{i18n.T("master"), b.Cluster}
		case doctor.Replaced:
			name.Note = b.Cluster
		}
		if b.Err != nil {
			state := cell{Text: i18n.T("no response"), Level: doctor.Critical, Note: b.Err}
			if f, err := rq.findFinding(rq.missingBrokerID(b)); err == nil && rq.mayChange() {
				state.More = []cell{{Text: i18n.T("Decommission…"), Plan: values("change", "dismiss", "id", f.ID, "duration", "0")}}
			}
			s.add(name, text(b.Addr), unknown, state, unknown, unknown, unknown, unknown)
			continue
		}
		name.Link = pageURL("broker", "addr", b.Addr)
		in, out := rq.brokerRates(b)
		d := b.Disk()
		s.add(name, text(b.Addr), versionCell(b), rq.brokerState(b), rq.ifRatesQueried(text(in)), text(out),
			cell{Text: fmt.Sprint(d.Percent, " %"), Level: d.Level, Meter: d.Percent, Note: i18n.T("{1} free", i18n.Bytes(d.FreeBytes))}, rq.age(b.Number("earliestMessageTimeStamp")))
	}
	nameServers := section{Title: i18n.T("NameServers"), Columns: []column{textColumn(i18n.T("Address")), textColumn(i18n.T("State"))}}
	for _, ns := range rq.cluster.NameServers {
		state := text(i18n.T("online"))
		if ns.Err != nil {
			state = cell{Text: i18n.T("no response"), Level: doctor.Critical, Note: ns.Err}
		}
		nameServers.add(text(ns.Addr), state)
	}
	return &page{
		Nav: "brokers", Live: true, Title: i18n.T("Brokers"), Lead: i18n.T("Select a Broker to see its settings."), Tiles: rq.versionTiles(),
		Findings: rq.findings(func(f *doctor.Finding) bool { return f.Group == nil && f.Topic == "" }),
		Sections: slices.Concat([]section{s}, rq.proxySections(), rq.archiveSections(), rq.failoverSections(), rq.damageSections(), []section{nameServers}),
	}, nil
}

// archiveSections lists the archives of the Brokers that use one.
func (rq *request) archiveSections() []section {
	s := section{Title: i18n.T("Archive"), Columns: []column{
		textColumn(i18n.T("Broker")), textColumn(i18n.T("Location")), textColumn(i18n.T("State")), numberColumn(i18n.T("Objects")), numberColumn(i18n.T("Size")), numberColumn(i18n.T("Oldest message")),
	}}
	for _, b := range rq.cluster.Brokers {
		a := b.Archive()
		if a == nil {
			continue
		}
		state, oldest := text(i18n.T("OK")), dash
		switch {
		case a.Damaged > 0:
			state = cell{Text: i18n.T("damaged"), Level: doctor.Critical, Note: a.DamagedObject}
		case a.Error != "" || a.ReadError != "":
			state = cell{Text: i18n.T("failing"), Level: doctor.Warning, Note: cmp.Or(a.Error, a.ReadError)}
		case !a.Known:
			state = text(i18n.T("loading"))
		}
		if a.Objects > 0 {
			oldest = rq.age(rq.cluster.At.UnixMilli() - a.OldestMs)
		}
		s.add(cell{Text: b.Name, Note: b.Addr}, text(a.Location), state, text(a.Objects), text(i18n.Bytes(a.Bytes)), oldest)
	}
	if len(s.Rows) == 0 {
		return nil
	}
	return []section{s}
}

// rocketdVersion returns the version and commit of a rocketd Broker, or "" for Apache RocketMQ.
func rocketdVersion(b *doctor.Broker) string { return b.Status[diagnostics.VersionField] }

// versionCell names a Broker's implementation and version. brokerVersionDesc alone does not: rocketd reports there the
// release of Apache RocketMQ that it is compatible with.
func versionCell(b *doctor.Broker) cell {
	if number, build, _ := strings.Cut(rocketdVersion(b), ", "); number != "" {
		return cell{Text: "rocketd " + number, Note: build}
	}
	return cell{Text: "Apache RocketMQ " + strings.ReplaceAll(strings.TrimPrefix(b.Status["brokerVersionDesc"], "V"), "_", "."), Note: "Java"}
}

// versionTiles counts the Brokers of each version while there are several, as during a migration or an upgrade.
func (rq *request) versionTiles() (tiles []tile) {
	counts := map[string]int{}
	for _, b := range rq.cluster.Brokers {
		if b.Err == nil {
			counts[fmt.Sprint(versionCell(b).Text)]++
		}
	}
	if len(counts) < 2 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		tiles = append(tiles, tile{name, text(i18n.T("{1} of {2}", counts[name], len(rq.cluster.Brokers)))})
	}
	return tiles
}

func (rq *request) brokerState(b *doctor.Broker) cell {
	state, change := text(i18n.T("writable")), cell{Text: i18n.T("Disable writes…"), Plan: values("change", "writing", "broker", b.Name)}
	switch {
	case b.ID == adminclient.MasterID && b.ReadOnly:
		state, change.Text = cell{Text: i18n.T("writes disabled"), Level: doctor.Warning}, i18n.T("Enable writes…")
		change.Plan.Set("allow", "true")
	case b.Disk().Level == doctor.Critical:
		state = cell{Text: i18n.T("rejects sends"), Level: doctor.Critical}
	case b.ID == adminclient.MasterID:
	case rq.cluster.Serving(b.Name).ID != adminclient.MasterID:
		state = cell{Text: i18n.T("no master"), Level: doctor.Critical}
	case rq.cluster.BytesBehind(b) > 0:
		state = text(i18n.T("{1} behind", i18n.Bytes(rq.cluster.BytesBehind(b))))
	default:
		state = text(i18n.T("caught up"))
	}
	if b.ID == adminclient.MasterID && rq.mayChange() {
		state.More = []cell{change}
	}
	return state
}

// planBrokerPermission enables writes to a Broker that itself rejects them, whatever the routes say.
func (rq *request) planBrokerPermission(p *plan, b *doctor.Broker, old string, addWritePerm *protocol.Command) error {
	if err := rq.authorizeCluster(b.Cluster); err != nil {
		return err
	}
	value := decimal(int32(intValue(old)) | protocol.PermWrite)
	p.commands = slices.Insert(p.commands, 0, rq.command("updateBrokerConfig", "-b", b.Addr, "-k", "brokerPermission", "-v", value))
	steps := []step{configStep(b, "brokerPermission", old, value)}
	for _, addr := range rq.Names {
		steps = append(steps, step{server: "NameServer " + addr, change: p.title, stage: 1, dependent: true, apply: sendTo(addr, addWritePerm)})
	}
	return p.setSteps(steps)
}

func (rq *request) planWritePerm() (*plan, error) {
	b, err := rq.findBroker(rq.form.Get("broker"))
	if err = cmp.Or(err, rq.authorize(rq.viewer, onCluster(protocol.Update))); err != nil {
		return nil, err
	}
	var exclusive, readOnly []string
	topics := 0
	for _, t := range rq.cluster.Topics {
		at := slices.IndexFunc(t.Parts, func(p doctor.Part) bool { return p.Broker == b })
		if t.System || at < 0 {
			continue
		}
		if topics++; t.Parts[at].Perm&protocol.PermWrite == 0 {
			readOnly = append(readOnly, t.Name)
		} else if !slices.ContainsFunc(t.Parts, func(p doctor.Part) bool { return p.Broker != b && isWritable(p) }) {
			exclusive = append(exclusive, t.Name)
		}
	}
	in, _ := rq.brokerRates(b)
	p := &plan{back: "brokers"}
	p.Tiles = []tile{
		{i18n.T("In/s"), live(rq.ifRatesQueried(text(in)))}, {i18n.T("Topics"), live(text(topics))},
		{i18n.T("Topics only on this Broker"), text(len(exclusive))},
	}
	p.dependsOn(b.ReadOnly, exclusive, readOnly)
	var req *protocol.Command
	if rq.form.Has("allow") {
		p.title, p.commands = i18n.T("Enable writes to {1}", b.Name), []string{rq.command("addWritePerm", "-b", b.Name)}
		req = adminclient.Request(protocol.AddWritePermOfBroker, protocol.AddWritePermHeader{BrokerName: b.Name})
		if len(readOnly) > 0 {
			p.notice(doctor.Warning, i18n.T("This also makes these read-only topics writable in the topic routes: {1}", strings.Join(readOnly, ", ")))
		}
		if old := b.Config["brokerPermission"]; old != "" && int32(intValue(old))&protocol.PermWrite == 0 {
			return p, rq.planBrokerPermission(p, b, old, req)
		}
	} else {
		p.title, p.commands = i18n.T("Disable writes to {1}", b.Name), []string{rq.command("wipeWritePerm", "-b", b.Name)}
		req = adminclient.Request(protocol.WipeWritePermOfBroker, protocol.WipeWritePermHeader{BrokerName: b.Name})
		if len(exclusive) > 0 {
			p.notice(doctor.Critical, i18n.T("Sends to these topics will fail: {1}", strings.Join(exclusive, ", ")))
		}
		p.notice(doctor.Warning, i18n.T("Consumers are not affected. Writes stay disabled until you enable them or the Broker restarts."))
	}
	p.execute = func(rq *request, o *outcome) error {
		o.result = i18n.T("The NameServers are updated. Producers follow within 30 s.")
		return rq.CallAllNameServers(req)
	}
	return p, nil
}
