// SPDX-License-Identifier: Apache-2.0

// sendprops.go: parses the properties of a sent message in one pass and without building a map, because in nearly every
// send no property concerns the Broker.

package broker

import (
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	propNameEnd  = '\x01'
	propValueEnd = '\x02'
)

// sendProps holds the properties that the Broker acts on. If a name occurs twice, the last value wins.
type sendProps struct {
	text string // the encoded properties to store; every pair has a name and a value and ends with 0x02

	uniqKey string
	keys    string
	delay   string
	tran    bool
	timer   timerProps
	fired   bool // TIMER_OUT_MS: already delivered by the timer

	startDeliverMs int64 // __STARTDELIVERTIME; 0 if it is not a number

	priority    string
	liteTopic   string
	specialType bool // the message is transactional, delayed or FIFO, so its priority is ignored
	sharded     bool // the message has a sharding key, which makes it a FIFO message
	innerNum    bool // INNER_NUM is set, which marks an (unsupported) batch stored as one record
}

// readProps parses a message's encoded properties. It drops malformed pairs, as Java does, and the properties that the
// Broker sets itself.
func readProps(text string) sendProps {
	p := sendProps{text: text}
	kept := 0 // text before this index is already copied or dropped
	var rebuilt []byte
	for at := 0; at < len(text); {
		end, next := len(text), len(text)
		if i := strings.IndexByte(text[at:], propValueEnd); i >= 0 {
			end, next = at+i, at+i+1
		}
		pair := text[at:end]
		if i := strings.IndexByte(pair, propNameEnd); i <= 0 || i == len(pair)-1 || !p.set(pair[:i], pair[i+1:]) {
			rebuilt = append(rebuilt, text[kept:at]...)
			kept = next
		}
		at = next
	}
	if kept > 0 {
		p.text = string(append(rebuilt, text[kept:]...))
	}
	if n := len(p.text); n > 0 && p.text[n-1] != propValueEnd {
		p.text += string(propValueEnd)
	}
	return p
}

// set records one property in p. It returns false for a property that must be removed from the message.
func (p *sendProps) set(name, value string) (stays bool) {
	switch name {
	case message.PropUniqKey:
		p.uniqKey = value
	case message.PropKeys:
		p.keys = value
	case message.PropDelay:
		p.delay, p.specialType = value, true
	case message.PropTranMsg:
		p.tran = compat.ParseBool(value)
		p.specialType = p.specialType || p.tran
	case message.PropTimerDelaySec:
		p.timer.delaySec, p.specialType = value, true
	case message.PropTimerDelayMs:
		p.timer.delayMs, p.specialType = value, true
	case message.PropTimerDeliverMs:
		p.timer.deliverMs, p.specialType = value, true
	case propStartDeliverTime:
		p.startDeliverMs, _ = strconv.ParseInt(value, 10, 64)
	case message.PropTimerDelUniqKey:
		p.timer.isRecall = true
	case message.PropShardingKey:
		p.specialType, p.sharded = true, true
	case message.PropPriority:
		p.priority = value
	case message.PropLiteTopic:
		p.liteTopic = value
	case message.PropInnerNum:
		p.innerNum = true
	case message.PropTimerOutMs:
		p.fired = true
	case message.PropMsgRegion, message.PropTraceOn, message.PropCluster, message.PropPopCK:
		return false
	}
	return true
}

// delayLevel returns the level in the DELAY property, or 0.
func (p *sendProps) delayLevel() (int32, error) {
	if p.delay == "" {
		return 0, nil
	}
	level, err := strconv.ParseInt(p.delay, 10, 32)
	if err != nil {
		return 0, protocol.Errorf(protocol.SystemError, "For input string: %q", p.delay)
	}
	return int32(level), nil
}

// brokerProps adds the Broker's properties to each sent message.
type brokerProps struct {
	traceOn, traceOff string
	ids               *uniqIDs
}

func newBrokerProps(cfg *Config, ids *uniqIDs) brokerProps {
	pairs := func(traceOn string) string {
		text := message.AppendProperty(nil, message.PropMsgRegion, cfg.RegionID)
		text = message.AppendProperty(text, message.PropTraceOn, traceOn)
		return string(message.AppendProperty(text, message.PropCluster, cfg.BrokerClusterName))
	}
	return brokerProps{pairs("true"), pairs("false"), ids}
}

// addTo returns the properties to store, in one allocation, and the UNIQ_KEY, which it generates if p has none.
func (a *brokerProps) addTo(p *sendProps, traceOn bool) (text, uniqKey string) {
	added := a.traceOff
	if traceOn {
		added = a.traceOn
	}
	if p.uniqKey != "" {
		return p.text + added, p.uniqKey
	}
	uniqKey = a.ids.next()
	return p.text + added + message.PropUniqKey + string(propNameEnd) + uniqKey + string(propValueEnd), uniqKey
}
