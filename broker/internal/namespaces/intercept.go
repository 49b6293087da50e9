// SPDX-License-Identifier: Apache-2.0

// intercept.go: checks that a request with a namespace uses only its own topics and groups, and makes it the owner of new ones.
// Outcomes: NoPermission, which every client reports, and after which a consumer keeps its offsets.

package namespaces

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"rocketd/internal/model/failure"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	// maxOwned limits the owned topics and groups, because clients can name any.
	maxOwned = 50_000
	// maxUsers limits the namespaces that are recorded for a preexisting name. Further ones pass unrecorded.
	maxUsers = 16
	// maxNamespaceBytes limits a namespace in a request. One that is longer than namespace.MaxBytes cannot be declared.
	maxNamespaceBytes = 255
)

// Intercept rejects a request for a topic or group of another namespace.
func (r *Registry) Intercept(ctx context.Context, c *remoting.Call) error {
	ns, _ := c.Request().Field("ns")
	if ns == "" {
		return r.checkTranslation(c.Request())
	}
	if len(ns) > maxNamespaceBytes {
		return protocol.Errorf(protocol.InvalidParameter, "the namespace has %d bytes, at most %d are allowed", len(ns), maxNamespaceBytes)
	}
	needs, err := c.Needs()
	if err != nil {
		return err
	}
	unrecorded, err := r.check(ns, needs)
	switch {
	case err != nil || len(unrecorded) == 0 || !r.deps.IsMaster():
		return err
	case c.Inline():
		return remoting.OffReader
	}
	key := fmt.Sprintf("%q %q", ns, unrecorded)
	if _, err, _ = r.claims.Do(key, func() (any, error) { return nil, r.claim(context.WithoutCancel(ctx), strings.Clone(ns), unrecorded) }); err != nil {
		return err
	}
	_, err = r.check(ns, needs)
	return err
}

// checkTranslation rejects a send of a Proxy that has not noticed yet that a namespace has lost its own names. No client would
// consume the message.
func (r *Registry) checkTranslation(req *protocol.Command) error {
	if req.Code != protocol.SendMessage {
		return nil
	}
	if ns, _ := req.Field(namespace.TranslatedField); ns != "" && !r.Qualifies(ns) && r.wasJustRemoved(markerName(ns, false)) {
		return protocol.Errorf(protocol.IllegalOperation, "the namespace %s has just returned to plain names: retry", ns)
	}
	return nil
}

// check returns the names for which this is the first use by ns, or a rejection.
func (r *Registry) check(ns string, needs []protocol.Need) (unrecorded []resource, err error) {
	for _, need := range needs {
		if need.Resource == protocol.ResourceCluster || need.Name == protocol.EveryName {
			continue
		}
		within := namespace.Of(need.Name)
		if within == ns {
			continue
		}
		res, ownable := r.ownedAs(need.Resource, need.Name)
		u := r.useOf(res)
		switch owner := r.effectiveOwner(res); {
		case r.isDeclared(within): // any other name with a % is a plain one
			return nil, rejection("the %s belongs to the namespace %s, so a client of the namespace %s cannot use it", res, within, ns)
		case !ownable:
		case owner != "" && owner != ns:
			return nil, r.ownedError(res, owner, ns)
		case u.isOf(ns):
			if _, waits := r.unreplicated.Load(res); waits {
				unrecorded = append(unrecorded, res)
			}
		case u == nil && r.Qualifies(ns):
			return nil, rejection("the %s is outside the declared namespace %s", res, ns)
		case (u == nil && r.isUpgraded()) || (u != nil && len(u.Users) < maxUsers):
			unrecorded = append(unrecorded, res)
		}
	}
	return unrecorded, nil
}

// effectiveOwner also finds the owner of a POP retry topic, which counts as a group.
func (r *Registry) effectiveOwner(res resource) string {
	owner, _ := r.OwnerOf(res.kind, res.name)
	if owner == "" && res.kind == protocol.ResourceGroup {
		owner, _ = namespace.PopRetryOwner(res.name, r.OwnerOf)
	}
	return owner
}

// ownedAs returns the topic or group whose owner also owns a name. ok is false for the names that all namespaces share, for invalid
// ones, and for light queues, which exist without being created.
func (r *Registry) ownedAs(kind protocol.Resource, name string) (res resource, ok bool) {
	if kind == protocol.ResourceTopic {
		if group, dead := strings.CutPrefix(name, message.DLQPrefix); dead {
			kind, name = protocol.ResourceGroup, group
		} else if parent, lite := message.LiteParent(name); lite {
			name = parent
		}
	}
	shared := namespace.IsShared(name) || strings.HasPrefix(name, message.LMQPrefix) || (kind == protocol.ResourceTopic && r.deps.IsSystemTopic(name))
	return resource{kind, name}, !shared && message.SafeName(name)
}

func rejection(format string, args ...any) error {
	return failure.OtherNamespace.Errorf(protocol.NoPermission, format, args...)
}

func (r *Registry) ownedError(res resource, owner, ns string) error {
	remedy := "To give " + ns + " its own topics and groups, run: " + r.updateCommand(ns)
	if r.Qualifies(ns) {
		remedy = ""
	} else if err := namespace.Validate(ns); err != nil {
		remedy = "To give it its own topics and groups, rename it and declare it with mqadmin updateNamespace: " + err.Error()
	}
	remark := fmt.Sprintf("the %s belongs to the namespace %s, so a client of the namespace %s cannot use it. %s", res, owner, ns, remedy)
	return rejection("%s", strings.TrimSpace(remark))
}

func (r *Registry) updateCommand(ns string) string {
	if strings.Contains(ns, "|") { // the only character of a valid namespace that a shell interprets
		ns = "'" + ns + "'"
	}
	return "mqadmin updateNamespace -c " + r.deps.Cluster + " --namespace " + ns
}

// claim records the first use of names by ns, and returns when a failover would keep their owners.
func (r *Registry) claim(ctx context.Context, ns string, names []resource) error {
	unknown := slices.DeleteFunc(slices.Clone(names), func(res resource) bool { return r.useOf(res) != nil })
	var others peerView
	if len(unknown) > 0 {
		others = r.queryMasters(ctx, ns, unknown)
		if err := r.Learn(others.markers); err != nil {
			return err
		}
		if r.Qualifies(ns) {
			return protocol.Errorf(protocol.ServiceNotAvailable, "this broker has just learned that the namespace %s is declared: retry", ns)
		}
	}
	if err := r.recordUse(ns, names, others); err != nil {
		return err
	}
	waiting := slices.DeleteFunc(slices.Clone(names), func(res resource) bool {
		_, waits := r.unreplicated.Load(res)
		return !waits
	})
	if len(waiting) == 0 {
		return nil
	}
	if err := r.deps.Replicate(ctx); err != nil {
		return protocol.Errorf(protocol.ServiceNotAvailable, "failed to replicate that the %s belongs to the namespace %s: %v", waiting[0], ns, err)
	}
	for _, res := range waiting {
		r.unreplicated.Delete(res)
	}
	return nil
}

// recordUse makes ns the owner of the names that no master knows, and a user of the preexisting ones. If another namespace owns one of
// the names, it records only that.
func (r *Registry) recordUse(ns string, names []resource, others peerView) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	own, foreign := map[resource]*use{}, map[resource]*use{}
	for _, res := range names {
		u := r.useOf(res)
		if u.isOf(ns) {
			continue
		}
		if u == nil {
			u = others.useOf(res, ns)
		}
		switch {
		case u.Owner == ns:
			own[res] = u
		case u.Owner != "":
			foreign[res] = u
		case len(u.Users) < maxUsers:
			own[res] = &use{Preexisting: true, Users: append(slices.Clone(u.Users), ns)}
		}
	}
	if len(foreign) > 0 {
		own = foreign
	}
	var claimed []resource
	for res, u := range own {
		if r.useOf(res) == nil && u.Owner != "" {
			claimed = append(claimed, resource{res.kind, strings.Clone(res.name)})
		}
	}
	if len(claimed) > 0 && r.owned+len(claimed) > maxOwned {
		return rejection("namespaces already own %d topics and groups with plain names, so the namespace %s cannot have the %s. "+
			"Declare the namespace with mqadmin updateNamespace, or release unused names with mqadmin deleteNamespace", r.owned, ns, claimed[0])
	}
	if len(claimed) > 0 && r.records.Dirty() && r.records.Save() != nil { // unsaved owners do not count towards maxOwned
		return protocol.Errorf(protocol.ServiceNotAvailable, "this broker cannot give the %s an owner, because it has failed to save namespaces.json", claimed[0])
	}
	for _, res := range claimed {
		r.unreplicated.Store(res, struct{}{})
	}
	err := r.put(own)
	if err != nil && len(claimed) == 0 { // consumers must be able to read old topics while the disk is full
		r.warnings.Warn().Err(err).Str("namespace", ns).Msg("failed to record that a namespace uses a topic or group")
		return nil
	}
	return err
}
