// SPDX-License-Identifier: Apache-2.0

// needs.go: the permissions that a request requires. They are declared when its handler is registered, and the
// authorization interceptor queries them. Java: DefaultAuthorizationContextBuilder, RocketMQAction, RocketMQResource.

package remoting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// needRule appends the permissions that one registration option requires.
type needRule func(c *Call, to []protocol.Need) ([]protocol.Need, error)

// Needs returns the permissions that the request requires, sorted and deduplicated. The sender must have all of them.
// An error means that they cannot be determined, and becomes the response. They are computed only on demand.
func (c *Call) Needs() ([]protocol.Need, error) { return c.NeedsIn(nil) }

// NeedsIn is like Needs but reuses the capacity of buf.
func (c *Call) NeedsIn(buf []protocol.Need) ([]protocol.Need, error) {
	needs := buf[:0]
	if c.route == nil {
		return needs, nil
	}
	if c.route.needRules == nil {
		return nil, fmt.Errorf("remoting: the table of requests does not say what %s needs", c.route.name)
	}
	if !c.intercepted && !c.Translated() { // permissions refer to the names that the handler will see
		if err := Translate(c.ctx, c); err != nil {
			return nil, err
		}
		defer c.revertTranslation()
	}
	for _, add := range c.route.needRules {
		var err error
		if needs, err = add(c, needs); err != nil {
			return nil, err
		}
	}
	if len(needs) < 2 {
		return needs, nil
	}
	slices.SortFunc(needs, func(a, b protocol.Need) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), strings.Compare(a.Name, b.Name), cmp.Compare(a.OneOf, b.OneOf))
	})
	return slices.Compact(needs), nil
}

// Needs requires one of these actions on each topic and group in the header fields tagged "names". 0 means that the
// request requires no permission.
func Needs(oneOf protocol.Actions) HandleOption {
	return NeedsBy(func(c *Call, to []protocol.Need) ([]protocol.Need, error) {
		if oneOf == 0 {
			return to, nil
		}
		named := false
		for i := range c.route.fields {
			if f := &c.route.fields[i]; f.Names != 0 {
				named = true
				to = appendNamed(to, &c.req, f, oneOf)
			}
		}
		if !named {
			return nil, fmt.Errorf("remoting: the header of %s names no topic and no group", c.route.name)
		}
		return to, nil
	})
}

// NeedsCluster requires one of these actions on the server's own cluster.
func NeedsCluster(oneOf protocol.Actions) HandleOption {
	return needsAlways(protocol.Need{Resource: protocol.ResourceCluster, OneOf: oneOf})
}

// NeedsList requires the permission to list all topics or all groups.
func NeedsList(r protocol.Resource) HandleOption {
	return needsAlways(protocol.Need{Resource: r, Name: protocol.EveryName, OneOf: protocol.List})
}

func needsAlways(need protocol.Need) HandleOption {
	return NeedsBy(func(_ *Call, to []protocol.Need) ([]protocol.Need, error) { return append(to, need), nil })
}

// NeedsBy lets f extend or change the permissions that earlier options require, for resources that are not named in the
// header. f runs on the handler's goroutine, so on an inline lane it must not block.
func NeedsBy(f func(c *Call, to []protocol.Need) ([]protocol.Need, error)) HandleOption {
	return func(o *handleOptions) { o.needRules = append(o.needRules, f) }
}

// appendNamed appends the permissions for the resources in a header field. A missing required name counts as an empty
// name, which only a wildcard permission matches.
func appendNamed(to []protocol.Need, req *protocol.Command, f *protocol.HeaderField, oneOf protocol.Actions) []protocol.Need {
	need := OnGroup
	if f.Names == protocol.ResourceTopic {
		need = OnTopic
	}
	value, _ := req.Field(f.Key)
	switch {
	case value == "" && f.Optional:
		return to
	case !f.Several:
		return append(to, need(value, oneOf))
	}
	for name := range strings.FieldsFuncSeq(value, func(r rune) bool { return r == ',' || r == ';' }) {
		to = append(to, need(name, oneOf))
	}
	return to
}

// OnTopic returns the permission required for a topic. A retry topic belongs to its consumer group: Sub on the group
// also allows sending to the retry topic, as the group's consumers do.
func OnTopic(name string, oneOf protocol.Actions) protocol.Need {
	group, retry := strings.CutPrefix(name, message.RetryPrefix)
	if !retry {
		return protocol.Need{Resource: protocol.ResourceTopic, Name: name, OneOf: oneOf}
	}
	if oneOf&protocol.Pub != 0 {
		oneOf = oneOf&^protocol.Pub | protocol.Sub
	}
	group, _, _ = strings.Cut(group, "+") // POP has a retry topic for each topic of the group: message.PopRetryTopicV2
	return OnGroup(group, oneOf)
}

// OnGroup returns the permission required for a consumer group.
func OnGroup(name string, oneOf protocol.Actions) protocol.Need {
	return protocol.Need{Resource: protocol.ResourceGroup, Name: name, OneOf: oneOf}
}
