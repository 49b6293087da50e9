// SPDX-License-Identifier: Apache-2.0

// properties.go: lookup of the message properties that an SQL92 expression refers to. Java: MessageEvaluationContext.

package filter

import (
	"sync"

	"rocketd/protocol/message"
)

type properties struct {
	text  string
	spans []message.Span // where each referenced property's value lies in text, indexed by property number
}

var propertiesPool = sync.Pool{New: func() any { return new(properties) }}

func newProperties(names *message.Names, text string) *properties {
	p := propertiesPool.Get().(*properties)
	p.text, p.spans = text, names.Find(text, p.spans)
	return p
}

func (p *properties) release() {
	p.text = "" // do not keep the message's memory alive
	propertiesPool.Put(p)
}

// value returns a property's value, empty if the property is missing. No property has an empty value.
func (p *properties) value(number int) string {
	span := p.spans[number]
	return p.text[span.Start:span.End]
}
