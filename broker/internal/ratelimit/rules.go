// SPDX-License-Identifier: Apache-2.0

// rules.go: parses rate limit rules such as topic:orders=1000,10MB;user:*=500, and finds the rule for a name.

package ratelimit

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"rocketd/protocol/message"
	"rocketd/remoting"
)

// The kinds of rule.
const (
	topic = iota
	group
	user
	address
	kinds
)

var kindNames = [kinds]string{"topic", "group", "user", "address"}

// The units that a rate is measured in.
const (
	requests = iota
	bytes
	measures
)

var measureNames = [measures]string{"requests", "bytes"}

const (
	maxRules = 10_000
	maxRate  = 1 << 40
	wildcard = "*" // the default rule, which gives each name without a rule its own bucket
)

var units = map[string]int64{"": 1, "B": 1, "KB": 1e3, "MB": 1e6, "GB": 1e9, "KIB": 1 << 10, "MIB": 1 << 20, "GIB": 1 << 30}

type rule struct {
	kind      int
	name      string
	network   netip.Prefix    // the IP network of an address rule
	perSecond [measures]int64 // allowed requests and bytes per second; 0 means unlimited

	buckets
	exceeded int64 // number of requests that exceeded the rule
}

func (r *rule) String() string { return kindNames[r.kind] + ":" + r.name }

// CheckRules validates the rules in text. Errors name the configuration key.
func CheckRules(key, text string) error {
	_, err := parse(key, text)
	return err
}

// parse returns the rules in text, keyed by rule.String.
func parse(key, text string) (map[string]*rule, error) {
	rules := map[string]*rule{}
	for entry := range strings.SplitSeq(text, ";") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		r, err := parseRule(entry)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %.200q: %w", key, entry, err)
		case rules[r.String()] != nil:
			return nil, fmt.Errorf("%s: %.200q has more than one rule", key, r)
		case len(rules) == maxRules:
			return nil, fmt.Errorf("%s: more than %d rules", key, maxRules)
		}
		rules[r.String()] = r
	}
	return rules, nil
}

func parseRule(entry string) (r *rule, err error) {
	subject, rates, complete := strings.Cut(strings.ToValidUTF8(entry, "?"), "=")
	kind, name, _ := strings.Cut(subject, ":")
	r = &rule{kind: slices.Index(kindNames[:], strings.ToLower(strings.TrimSpace(kind))), name: strings.TrimSpace(name)}
	switch {
	case !complete || r.kind < 0 || r.name == "":
		return nil, errors.New("a rule applies to a topic, group, user or address and has the form topic:orders=1000,10MB")
	case r.kind == address && r.name != wildcard:
		if r.network, err = remoting.ParseNetwork(r.name); err != nil {
			return nil, err
		}
		if r.name = r.network.String(); r.network.IsSingleIP() {
			r.name = r.network.Addr().String()
		}
	case strings.Contains(strings.TrimSuffix(r.name, "*"), "*"):
		return nil, errors.New("* is only allowed at the end of a name")
	case strings.Contains(r.name, ","):
		return nil, errors.New("a rule has one name: separate rules with ;")
	case r.kind == topic && r.name != wildcard && !message.SafeName(strings.TrimSuffix(r.name, "*")):
		return nil, errors.New("invalid topic name")
	}
	if strings.TrimSpace(rates) == "unlimited" {
		return r, nil
	}
	for rate := range strings.SplitSeq(rates, ",") {
		if err := r.setRate(strings.TrimSpace(rate)); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (r *rule) setRate(text string) error {
	unit := strings.TrimLeft(text, "0123456789")
	n, err := strconv.ParseInt(strings.TrimSuffix(text, unit), 10, 64)
	unit = strings.ToUpper(strings.TrimSpace(strings.TrimSuffix(unit, "/s")))
	measure := bytes
	if unit == "" {
		measure = requests
	}
	switch {
	case err != nil || n < 1 || units[unit] == 0 || n > maxRate/units[unit]:
		return fmt.Errorf("%.32q is not a valid rate: use 1000 for requests per second, 10MB for bytes per second, or unlimited", text)
	case r.perSecond[measure] != 0:
		return fmt.Errorf("the rule has more than one rate for %s", measureNames[measure])
	}
	r.perSecond[measure] = n * units[unit]
	return nil
}

// index finds the rule of one kind for a name, with one map lookup per distinct prefix length.
type index struct {
	names    map[string]*rule
	prefixes map[string]*rule
	networks map[netip.Prefix]*rule
	lengths  []int // distinct lengths of prefixes (bytes) or networks (bits), longest first
	fallback *rule
}

func indexOf(rules map[string]*rule, kind int) index {
	x := index{names: map[string]*rule{}, prefixes: map[string]*rule{}, networks: map[netip.Prefix]*rule{}}
	for _, r := range rules {
		switch prefix, isPrefix := strings.CutSuffix(r.name, "*"); {
		case r.kind != kind:
		case r.name == wildcard:
			x.fallback = r
		case kind == address:
			x.networks[r.network], x.lengths = r, append(x.lengths, r.network.Bits())
		case isPrefix:
			x.prefixes[prefix], x.lengths = r, append(x.lengths, len(prefix))
		default:
			x.names[r.name] = r
		}
	}
	slices.SortFunc(x.lengths, func(a, b int) int { return cmp.Compare(b, a) })
	x.lengths = slices.Compact(x.lengths)
	return x
}

// ofName returns the most specific rule for name, or nil.
func (x *index) ofName(name string) *rule {
	if r := x.names[name]; r != nil || name == "" {
		return r
	}
	for _, n := range x.lengths {
		if r := x.prefixes[name[:min(n, len(name))]]; r != nil {
			return r
		}
	}
	return x.fallback
}

// ofAddress returns the most specific rule for addr, or nil.
func (x *index) ofAddress(addr netip.Addr) *rule {
	for _, bits := range x.lengths {
		if network, err := addr.Prefix(bits); err == nil && x.networks[network] != nil {
			return x.networks[network]
		}
	}
	return x.fallback
}
