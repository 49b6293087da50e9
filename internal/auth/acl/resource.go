// SPDX-License-Identifier: Apache-2.0

// resource.go: validates and compares the resources of policy entries, for mqadmin and the console.

package acl

import (
	"fmt"
	"slices"
	"strings"

	"rocketd/protocol/message"
)

func isOneOf(kind string, kinds ...string) bool {
	return slices.ContainsFunc(kinds, func(k string) bool { return strings.EqualFold(k, kind) })
}

// CheckResourceKind validates only the resource type. Deletion uses it, so that an entry with an invalid name can be
// removed.
func CheckResourceKind(resource string) error {
	kind, _, ok := strings.Cut(resource, ":")
	if resource != "*" && (!ok || !isOneOf(kind, "Topic", "Group", "Cluster", "Namespace")) {
		return fmt.Errorf("invalid resource %q: use Topic:NAME, Group:NAME, Cluster:NAME or *", resource)
	}
	return nil
}

// CheckResource validates the resource of a policy entry.
func CheckResource(resource string) error {
	if err := CheckResourceKind(resource); err != nil {
		return err
	}
	kind, written, _ := strings.Cut(resource, ":")
	switch name := strings.TrimRight(written, "*"); {
	case resource == "*", name == "" && written != "":
	case strings.Contains(name, "*"):
		return fmt.Errorf("invalid resource %q: * is only allowed at the end", resource)
	case isOneOf(kind, "Topic", "Group") && !message.SafeName(name):
		return fmt.Errorf("invalid resource %q: no %s can have this name", resource, strings.ToLower(kind))
	}
	return nil
}

// SameResource compares two resources, ignoring the case of the resource type as Brokers do.
func SameResource(a, b string) bool {
	kindA, nameA, _ := strings.Cut(a, ":")
	kindB, nameB, _ := strings.Cut(b, ":")
	return strings.EqualFold(kindA, kindB) && nameA == nameB
}
