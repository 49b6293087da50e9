// SPDX-License-Identifier: Apache-2.0

// editor.go: the settings page and the create-or-update plan that topics and consumer groups have in common.

package console

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/model/attribute"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// editor implements the settings page for a topic or consumer group configuration of type C. An update preserves the
// fields of C that the page does not offer.
type editor[C any] struct {
	change     string // the form's "change" value, which selects the function in planners
	settings   []setting[C]
	defaults   func(name string) *C
	attributes func(*C) *map[string]string
	schema     attribute.Schema

	read    func(rq *request, addr, name string) (*C, error) // returns nil if the Broker has no such topic or group
	write   func(rq *request, addr string, cfg *C) (warning string, err error)
	command func(cfg *C) []string // returns the equivalent mqadmin arguments, without -b
	risks   func(old, next *C) []i18n.Phrase
	// supports is optional. It compares the attribute changes with the Broker's settings, and warns in p or rejects them.
	supports func(rq *request, p *plan, b *doctor.Broker, changes map[string]string) error
	// harm counts the messages that the change of an existing topic or group expires or strands on a Broker.
	harm func(rq *request, p *plan, b *doctor.Broker, old, next *C)
	// retention is nil for groups.
	retention func(b *doctor.Broker, cfg *C) retention
}

// setting is one editable value of C: a choice of options, an attribute as text, or else an integer from min to max.
type setting[C any] struct {
	label    i18n.Phrase
	hint     any
	name     string // the name of the HTML form field
	options  []option
	min, max int32
	get      func(*C) string
	set      func(cfg *C, value string)

	attribute string                          // the attribute that the field edits, which the field Attributes then omits
	parse     func(cfg *C, text string) error // replaces set for an attribute, and is also called for an empty text
}

func intSetting[C any](label i18n.Phrase, name string, lowest, highest int32, value func(*C) *int32) setting[C] {
	return setting[C]{
		label: label, name: name, min: lowest, max: highest,
		get: func(cfg *C) string { return decimal(*value(cfg)) },
		set: func(cfg *C, text string) {
			n, _ := strconv.ParseInt(text, 10, 32) // setting.update has validated the text
			*value(cfg) = int32(n)
		},
	}
}

func boolSetting[C any](label i18n.Phrase, name string, value func(*C) *bool) setting[C] {
	return setting[C]{
		label: label, name: name, options: []option{{"false", i18n.T("no")}, {"true", i18n.T("yes")}},
		get: func(cfg *C) string { return strconv.FormatBool(*value(cfg)) },
		set: func(cfg *C, text string) { *value(cfg) = text == "true" },
	}
}

func (s setting[C]) withHint(hint i18n.Phrase) setting[C] { s.hint = hint; return s }

func (s setting[C]) display(cfg *C) any {
	if o, ok := findOption(s.options, s.get(cfg)); ok {
		return o.Text
	}
	return cmp.Or(s.get(cfg), "–")
}

// update applies the form's value to cfg. A missing value keeps the current one, and so does an empty number or option.
func (s setting[C]) update(cfg *C, input url.Values) error {
	value := strings.TrimSpace(input.Get(s.name))
	switch {
	case !input.Has(s.name) || value == s.get(cfg):
		return nil
	case s.parse != nil:
		return s.parse(cfg, value)
	case value == "":
		return nil
	}
	if s.options != nil {
		if _, ok := findOption(s.options, value); !ok {
			return errBadForm()
		}
	} else if n, err := strconv.ParseInt(value, 10, 32); err != nil || n < int64(s.min) || n > int64(s.max) {
		return invalid(s.name, i18n.T("{1} must be a number from {2} to {3}.", s.label, s.min, s.max))
	}
	s.set(cfg, value)
	return nil
}

// field returns a setting's form field. It is left empty if the Brokers' values differ, so that each keeps its own.
func (s setting[C]) field(configs []*C) field {
	f := field{Label: s.label, Hint: s.hint, Name: s.name, Value: s.get(configs[0]), Type: "number"}
	if slices.ContainsFunc(configs, func(cfg *C) bool { return s.get(cfg) != f.Value }) {
		f.Value, f.Hint = "", i18n.T("Differs between Brokers. Leave it empty to keep each value.")
	}
	if s.parse != nil {
		f.Type = ""
	}
	if s.options != nil {
		f.Type, f.Options = "", s.options
		if _, ok := findOption(s.options, f.Value); !ok {
			f.Options, f.Value = append([]option{{"", i18n.T("unchanged")}}, s.options...), ""
		}
	}
	return f
}

// ownSettings returns the settings that tables and previews name themselves. The others are listed as attributes.
func (e *editor[C]) ownSettings() []setting[C] {
	return slices.DeleteFunc(slices.Clone(e.settings), func(s setting[C]) bool { return s.attribute != "" })
}

// storedConfig is a topic's or group's configuration on one Broker. config is nil if it is missing or err is set.
type storedConfig[C any] struct {
	broker *doctor.Broker
	config *C
	err    error
}

// readAll reads a topic's or group's configuration from every master. existing holds those that were found.
func (e *editor[C]) readAll(rq *request, name string) (all []storedConfig[C], existing []*C) {
	brokers := rq.cluster.AllServing()
	all = make([]storedConfig[C], len(brokers))
	adminclient.Each(brokers, func(i int, b *doctor.Broker) {
		if all[i].broker, all[i].err = b, masterError(b); all[i].err == nil {
			all[i].config, all[i].err = e.read(rq, b.Addr, name)
		}
	})
	for _, stored := range all {
		if stored.config != nil {
			existing = append(existing, stored.config)
		}
	}
	return all, existing
}

// createForm returns the form that creates a topic or group, with the console's own cluster preselected.
func (e *editor[C]) createForm(rq *request, nameLabel i18n.Phrase) []section {
	name := field{Label: nameLabel, Name: "name", Required: true, Hint: i18n.T("Letters, digits, - and _")}
	f := e.form(rq, []*C{e.defaults("")}, func(b *doctor.Broker) bool { return b.Cluster == rq.deps.Cluster })
	f.Hidden.Del(uneditedField)
	f.Hidden.Set("create", "true")
	f.Fields = slices.Insert(f.Fields, 0, name)
	return []section{{Form: f}, e.attributeHelp()}
}

// editSections returns the current values on each Broker and the edit form, or nil if no Broker has the topic or group.
func (e *editor[C]) editSections(rq *request, name string, editable bool) []section {
	all, existing := e.readAll(rq, name)
	table := section{Title: i18n.T("Current values"), Columns: []column{textColumn(i18n.T("Broker"))}}
	for _, s := range e.ownSettings() {
		table.Columns = append(table.Columns, textColumn(s.label))
	}
	if e.retention != nil {
		table.Columns = append(table.Columns, textColumn(i18n.T("Retention in force")))
	}
	table.Columns = append(table.Columns, textColumn(i18n.T("Attributes")))
	selected := map[*doctor.Broker]bool{}
	for _, stored := range all {
		if selected[stored.broker] = rq.failed(stored.broker.Name, stored.err) || stored.config != nil; stored.config != nil {
			cells := []cell{text(stored.broker.Name)}
			for _, s := range e.ownSettings() {
				cells = append(cells, text(s.display(stored.config)))
			}
			if e.retention != nil {
				cells = append(cells, text(e.retention(stored.broker, stored.config).text()))
			}
			table.add(append(cells, text(cmp.Or(formatAttributes(e.otherAttributes(stored.config)), "–")))...)
		}
	}
	if existing == nil {
		return nil
	}
	if !editable || !rq.mayChange() {
		return []section{table}
	}
	f := e.form(rq, existing, func(b *doctor.Broker) bool { return selected[b] })
	f.Hidden.Set("name", name)
	return []section{table, {Title: i18n.T("Edit"), Form: f}, e.attributeHelp()}
}

func (e *editor[C]) form(rq *request, configs []*C, preselect func(*doctor.Broker) bool) *form {
	f := planForm(e.change, values())
	f.Grid = true
	for _, s := range e.settings {
		f.Fields = append(f.Fields, s.field(configs))
	}
	f.trackEdits()
	e.addAttributeField(f, configs)
	brokers := field{Label: i18n.T("Apply to these Brokers"), Name: "broker", Type: "checkboxes", Checked: map[string]bool{}}
	for _, b := range rq.cluster.AllServing() {
		brokers.Options, brokers.Checked[b.Name] = append(brokers.Options, option{b.Name, i18n.T("{1} ({2})", b.Name, b.Cluster)}), preselect(b)
	}
	f.Fields = append(f.Fields, brokers)
	return f
}

// plan adds to p the steps that create or update a topic or group on the selected Brokers. If an update selects a
// Broker that lacks it, it is created there from another Broker's configuration.
func (e *editor[C]) plan(rq *request, p *plan, name string, show cell) error {
	selected := rq.form["broker"]
	if len(selected) == 0 {
		return invalid("broker", i18n.T("Select at least one Broker."))
	}
	for _, broker := range selected {
		b, err := rq.findBroker(broker)
		if err == nil {
			err = rq.authorizeCluster(b.Cluster)
		}
		if err != nil {
			return err
		}
	}
	all, existing := e.readAll(rq, name)
	if create := rq.form.Has("create"); !create && existing == nil {
		return errNotOnBrokers(name)
	} else if create {
		existing = []*C{e.defaults(name)}
	}
	var steps []step
	for _, stored := range all {
		switch {
		case !slices.Contains(selected, stored.broker.Name):
			continue
		case stored.err != nil:
			steps = append(steps, step{server: stored.broker.Name, err: stored.err})
			continue
		case stored.config != nil && rq.form.Has("create"):
			return inField("name", reject(http.StatusConflict, i18n.T("{1} already exists on {2}. Change it on its settings page.", name, stored.broker.Name)))
		}
		next := *cmp.Or(stored.config, existing[0])
		attributes := map[string]string{}
		maps.Copy(attributes, *e.attributes(&next))
		*e.attributes(&next) = attributes
		for _, s := range e.settings {
			if err := s.update(&next, rq.form); err != nil {
				return err
			}
		}
		if err := e.updateAttributes(rq, &next, stored.config == nil); err != nil {
			return err
		}
		if changes := e.diff(stored.config, &next); changes != nil {
			s, err := e.step(rq, p, name, stored, &next, changes)
			if err != nil {
				return err
			}
			steps = append(steps, s)
		}
	}
	return p.setSteps(steps, show)
}

func errNotOnBrokers(name string) error {
	return reject(http.StatusNotFound, i18n.T("{1} does not exist on any reachable master.", name))
}

// diff describes the settings that differ. If old is nil, it describes all of next.
func (e *editor[C]) diff(old, next *C) (changes i18n.List) {
	for _, s := range e.ownSettings() {
		if old == nil {
			changes = append(changes, i18n.T("{1}: {2}", s.label, s.display(next)))
		} else if s.get(old) != s.get(next) {
			changes = append(changes, i18n.T("{1}: {2} → {3}", s.label, s.display(old), s.display(next)))
		}
	}
	was, now := e.otherAttributes(cmp.Or(old, new(C))), e.otherAttributes(next)
	for _, change := range slices.Sorted(maps.Keys(attributeChanges(was, now))) {
		key := change[1:]
		changes = append(changes, i18n.T("{1}: {2} → {3}", key, cmp.Or(was[key], "–"), cmp.Or(now[key], "–")))
	}
	return changes
}

func (e *editor[C]) step(rq *request, p *plan, name string, stored storedConfig[C], next *C, changes i18n.List) (step, error) {
	addr, old, sent := stored.broker.Addr, stored.config, *next
	*e.attributes(&sent) = attributeChanges(*e.attributes(cmp.Or(old, new(C))), *e.attributes(next))
	if err := e.rejectOnJava(stored.broker, *e.attributes(&sent)); err != nil {
		return step{}, err
	}
	if e.supports != nil {
		if err := e.supports(rq, p, stored.broker, *e.attributes(&sent)); err != nil {
			return step{}, err
		}
	}
	p.dependsOn(old)
	p.commands = append(p.commands, rq.command(append(e.command(&sent), "-b", addr)...))
	for _, risk := range e.risks(cmp.Or(old, next), next) {
		p.notice(doctor.Warning, risk)
	}
	if old != nil {
		e.harm(rq, p, stored.broker, old, next)
	}
	if e.retention != nil {
		if now := e.retention(stored.broker, next); old == nil {
			changes = append(changes, i18n.T("{1}: {2}", i18n.T("Retention"), now.text()))
		} else if was := e.retention(stored.broker, old); was != now {
			changes = append(changes, i18n.T("{1}: {2} → {3}", i18n.T("Retention"), was.text(), now.text()))
		}
	}
	return step{
		server: stored.broker.Name, change: changes,
		apply: func(rq *request) (string, error) {
			warning, err := e.write(rq, addr, &sent)
			if err != nil {
				return "", err
			}
			now, err := e.read(rq, addr, name) // a 4.x Broker reports success, but drops the settings of 5.x
			if ignored := e.diff(now, next); err == nil && ignored != nil {
				err = reject(http.StatusBadGateway, i18n.T("The Broker accepted the request, but did not apply {1}.", ignored))
			}
			return warning, err
		},
	}, nil
}
