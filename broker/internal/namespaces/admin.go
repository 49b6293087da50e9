// SPDX-License-Identifier: Apache-2.0

// admin.go: UPDATE_NAMESPACE(9476), DELETE_NAMESPACE(9477) and GET_NAMESPACES(9478). Java has no equivalent.
// Outcomes: Success, also for a repeated request; InvalidParameter for invalid names, a name that another namespace owns, and
// unconsumed messages that the change would hide or release; ServiceNotAvailable on a slave.

package namespaces

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// Get responds with Table. A slave gets the records instead, and another master those of some names.
func (r *Registry) Get(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	if _, replica := c.Request().Field(protocol.ExtRemovedTopics); replica {
		all, _ := r.records.All()
		return nil, c.SetJSONBody(recordTable{Records: all})
	}
	if len(c.Request().Body) > 0 {
		return nil, r.serveQuery(c)
	}
	if known, polls := c.Request().Field(namespace.VersionField); polls {
		if table := r.versionedTable(); table.Version != known {
			return nil, c.SetJSONBody(table)
		}
		return nil, nil
	}
	return nil, c.SetJSONBody(r.Table())
}

// Update declares a namespace.
func (r *Registry) Update(ctx context.Context, c *remoting.Call, h *protocol.UpdateNamespaceHeader) (*protocol.Empty, error) {
	ns := strings.Clone(h.Name)
	listed, err := r.listedNames(h)
	if err = cmp.Or(err, r.deps.CheckMaster()); err != nil {
		return nil, err
	}
	if !h.Force && h.Adopt == r.Qualifies(ns) { // its clients get other names
		alternative := ""
		if !h.Adopt {
			alternative = "keep the plain names with " + r.updateCommand(ns) + " --adopt, "
		}
		if err := r.backlogOf(ns, r.Qualifies(ns)).hiddenError(ns, alternative); err != nil {
			return nil, err
		}
	}
	var result namespace.Declaration
	if !h.Adopt && !r.Qualifies(ns) {
		if result.CreatedTopics, result.CreatedGroups, err = r.copySettings(ns, h.DryRun); err != nil {
			return nil, err
		}
	}
	if result.NamespaceInfo, err = r.declare(ns, listed, h); err != nil {
		return nil, err
	}
	if !h.DryRun {
		r.deps.Announce(ctx)
	}
	return nil, c.SetJSONBody(result)
}

// listedNames validates a request, and returns the names that it adopts explicitly.
func (r *Registry) listedNames(h *protocol.UpdateNamespaceHeader) (names []resource, err error) {
	if err := namespace.Validate(h.Name); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	add := func(kind protocol.Resource, list string, valid func(string) error) error {
		for name := range strings.FieldsFuncSeq(list, func(c rune) bool { return c == ',' || c == ' ' }) {
			if err := valid(name); err != nil {
				return protocol.Errorf(protocol.InvalidParameter, "%v", err)
			}
			res := resource{kind, name}
			if _, ownable := r.ownedAs(kind, name); !ownable || strings.Contains(name, namespace.Separator) {
				return protocol.Errorf(protocol.InvalidParameter, "the %s cannot be adopted: it is a system name, or has a %%", res)
			}
			names = append(names, res)
		}
		return nil
	}
	err = cmp.Or(add(protocol.ResourceTopic, h.Topics, message.ValidTopic), add(protocol.ResourceGroup, h.Groups, message.ValidGroup))
	if err == nil && len(names) > 0 && !h.Adopt {
		err = protocol.Errorf(protocol.InvalidParameter, "topics and groups can be listed only with --adopt")
	}
	return names, err
}

func (r *Registry) declare(ns string, listed []resource, h *protocol.UpdateNamespaceHeader) (info protocol.NamespaceInfo, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	owned, adopted := map[resource]bool{}, map[resource]*use{}
	for res, u := range r.usesInOrder() {
		if u.Owner == ns {
			owned[res] = true
		} else if h.Adopt && u.isOf(ns) {
			listed = append(listed, res)
		}
	}
	for _, res := range listed {
		next := *cmp.Or(r.useOf(res), &use{})
		if next.Owner != "" && next.Owner != ns {
			return info, protocol.Errorf(protocol.InvalidParameter, "the %s belongs to the namespace %s", res, next.Owner)
		} else if next.Owner == "" {
			next.Owner = ns
			owned[res], adopted[res] = true, &next
		}
	}
	if len(adopted) > 0 && r.owned+len(adopted) > maxOwned {
		return info, protocol.Errorf(protocol.InvalidParameter, "namespaces can own at most %d topics and groups with plain names", maxOwned)
	}
	info = r.newInfo(ns)
	info.Declared, info.Adopted = true, h.Adopt
	for _, res := range slices.SortedFunc(maps.Keys(owned), func(a, b resource) int { return strings.Compare(a.name, b.name) }) {
		res.addTo(&info)
	}
	if h.DryRun {
		return info, nil
	}
	if err := r.put(adopted); err != nil {
		return info, err
	}
	return info, r.setMarker(ns, markerName(ns, h.Adopt))
}

// Delete removes a declaration, and all records of the namespace. It also accepts a namespace that is only in use.
func (r *Registry) Delete(ctx context.Context, _ *remoting.Call, h *protocol.DeleteNamespaceHeader) (*protocol.Empty, error) {
	if h.Name == "" || len(h.Name) > maxNamespaceBytes {
		return nil, protocol.Errorf(protocol.InvalidParameter, "a namespace has from 1 to %d bytes, not %d", maxNamespaceBytes, len(h.Name))
	}
	err := r.deps.CheckMaster()
	switch {
	case err != nil || h.Force:
	case r.Qualifies(h.Name):
		err = r.backlogOf(h.Name, true).hiddenError(h.Name, "")
	default:
		err = r.backlogOf(h.Name, false).releasedError(h.Name)
	}
	if err != nil || h.DryRun {
		return nil, err
	}
	if err := r.remove(h.Name); err != nil {
		return nil, err
	}
	r.deps.Announce(ctx)
	return nil, nil
}

func (r *Registry) remove(ns string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	released := map[resource]*use{}
	for res, u := range r.usesInOrder() {
		next := use{Owner: u.Owner, Preexisting: u.Preexisting, Users: slices.DeleteFunc(slices.Clone(u.Users), func(user string) bool { return user == ns })}
		switch {
		case u.Owner == ns && !u.Preexisting:
			released[res] = nil
		case u.Owner == ns:
			next.Owner = ""
			released[res] = &next
		case len(next.Users) < len(u.Users):
			released[res] = &next
		}
	}
	if err := r.put(released); err != nil || namespace.Validate(ns) != nil {
		return err
	}
	return r.setMarker(ns, "")
}

func markerName(ns string, adopted bool) string {
	if adopted {
		return namespace.AdoptedPrefix + ns
	}
	return namespace.DeclaredPrefix + ns
}

// setMarker leaves a namespace with this marker topic, or with none. The caller holds mu.
func (r *Registry) setMarker(ns, marker string) error {
	removed := slices.DeleteFunc([]string{markerName(ns, false), markerName(ns, true)}, func(name string) bool { return name == marker })
	var removals []*record
	for _, name := range removed {
		if _, exists := r.deps.Topics.Get(name); exists || marker == "" {
			removals = append(removals, &record{name: name, TimeMs: r.deps.Clock.Now().UnixMilli()})
		}
	}
	if err := r.put(nil, removals...); err != nil {
		return err
	}
	if marker != "" {
		if _, err := r.deps.Topics.Ensure(protocol.NewTopicConfig(marker, 0, 0, 0)); err != nil {
			return err
		}
	}
	return r.deps.Topics.Delete(removed...)
}
