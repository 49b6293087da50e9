// SPDX-License-Identifier: Apache-2.0

// retention.go: a topic's retention as form fields with a unit, and the times that are in force on a Broker.

package console

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const secondsPerHour, secondsPerDay = 3600, 24 * 3600

type timeUnit struct {
	seconds int64
	names   []string // a form shows the first
}

var timeUnits = []timeUnit{
	{secondsPerDay, []string{"d", "day", "days", "天"}}, {secondsPerHour, []string{"h", "hour", "hours", "小时"}},
	{60, []string{"min", "m", "minute", "minutes", "分钟"}}, {1, []string{"s", "second", "seconds", "秒"}},
}

// parseSeconds parses a whole number with a unit, such as "7d". 0 needs no unit.
func parseSeconds(text string) (seconds int64, ok bool) {
	name := strings.TrimLeft(text, "0123456789")
	n, err := strconv.ParseInt(strings.TrimSuffix(text, name), 10, 32)
	at := slices.IndexFunc(timeUnits, func(u timeUnit) bool { return slices.Contains(u.names, strings.ToLower(strings.TrimSpace(name))) })
	if err != nil || at < 0 {
		return 0, text == "0"
	}
	return n * timeUnits[at].seconds, true
}

// durationSetting returns the field for an attribute that counts units of unitSeconds. An empty value, or 0, removes it.
func durationSetting(label i18n.Phrase, name, key string, unitSeconds int64) setting[protocol.TopicConfig] {
	return setting[protocol.TopicConfig]{
		label: label, name: name, attribute: key,
		get: func(cfg *protocol.TopicConfig) string {
			n, _ := strconv.ParseInt(cfg.Attributes[key], 10, 64) // 0 if it is not set
			if n <= 0 {
				return ""
			}
			u := timeUnits[slices.IndexFunc(timeUnits, func(u timeUnit) bool { return u.seconds >= unitSeconds && n%(u.seconds/unitSeconds) == 0 })]
			return decimal(n/(u.seconds/unitSeconds)) + u.names[0]
		},
		parse: func(cfg *protocol.TopicConfig, text string) error {
			seconds, ok := parseSeconds(text)
			_, highest, _ := attribute.Topic.Range(key)
			switch {
			case !ok && text != "":
				return invalid(name, i18n.T("{1} must be a whole number with a unit: d, h, min or s, as in 7d.", label))
			case seconds%unitSeconds != 0:
				return invalid(name, i18n.T("{1} must be a whole number of hours.", label))
			case seconds/unitSeconds > highest:
				return invalid(name, i18n.T("{1} must not exceed {2} days.", label, highest/(secondsPerDay/unitSeconds)))
			case seconds == 0:
				delete(cfg.Attributes, key)
			default:
				cfg.Attributes[key] = decimal(seconds / unitSeconds)
			}
			return nil
		},
	}
}

// retention is how many hours a Broker keeps a topic's messages. +Inf means no limit.
type retention struct{ consumed, unconsumed float64 }

func retentionOn(b *doctor.Broker, attributes map[string]string) (r retention) {
	r.consumed, r.unconsumed = b.KeptHours(attributes)
	return r
}

func (r retention) shorterThan(other retention) bool {
	return r.consumed < other.consumed || r.unconsumed < other.unconsumed
}

func (r retention) text() i18n.Phrase {
	if r.consumed == r.unconsumed {
		return hoursText(r.consumed)
	}
	return i18n.T("{1}, or {2} if unconsumed", hoursText(r.consumed), hoursText(r.unconsumed))
}

// hoursText shows a time exactly, whereas a time.Duration is shown rounded.
func hoursText(hours float64) i18n.Phrase {
	if hours*secondsPerHour >= math.MaxInt64 {
		return i18n.T("no limit")
	}
	switch seconds := int64(math.Round(hours * secondsPerHour)); {
	case seconds%secondsPerDay == 0 && seconds > secondsPerDay:
		return i18n.T("{1} days", seconds/secondsPerDay)
	case seconds%secondsPerHour == 0:
		return i18n.T("{1} h", seconds/secondsPerHour)
	case seconds%60 == 0:
		return i18n.T("{1} min", seconds/60)
	default:
		return i18n.T("{1} s", seconds)
	}
}

// cutoffMs returns the store time before which messages are older than hours, or 0 if none can be.
func cutoffMs(now time.Time, hours float64) int64 {
	return int64(max(float64(now.UnixMilli())-hours*float64(time.Hour.Milliseconds()), 0))
}

// retentionTile shows a topic's retention on the first Broker that responds, and whether another differs.
func (rq *request) retentionTile(t *doctor.Topic, attributes map[string]string) tile {
	c := unknown
	var first *retention
	for _, p := range t.Parts {
		switch r := retentionOn(p.Broker, attributes); {
		case p.Broker.Err != nil:
		case first == nil:
			first, c = &r, text(hoursText(r.consumed))
			if r.unconsumed != r.consumed {
				c.Note = i18n.T("{1} if unconsumed", hoursText(r.unconsumed))
			}
		case r != *first:
			c.Note = i18n.T("differs between masters")
		}
	}
	return tile{i18n.T("Retention"), c}
}
