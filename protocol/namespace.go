// SPDX-License-Identifier: Apache-2.0

// namespace.go: UPDATE_NAMESPACE(9476), DELETE_NAMESPACE(9477) and GET_NAMESPACES(9478), which only rocketd has.

package protocol

// UpdateNamespaceHeader declares a namespace on a master. The response body is the NamespaceInfo that results.
type UpdateNamespaceHeader struct {
	Name string `rmq:"name,required"`
	// Adopt keeps the plain names. The namespace then owns Topics, Groups, and those that its clients have used.
	Adopt  bool   `rmq:"adopt"`
	Topics string `rmq:"topics,omitempty"` // separated by commas
	Groups string `rmq:"groups,omitempty"` // separated by commas
	// Force accepts that the namespace's clients lose sight of unconsumed messages.
	Force  bool `rmq:"force"`
	DryRun bool `rmq:"dryRun"`
}

// DeleteNamespaceHeader removes a declaration, and releases the plain names that the namespace owns.
type DeleteNamespaceHeader struct {
	Name   string `rmq:"name,required"`
	Force  bool   `rmq:"force"`
	DryRun bool   `rmq:"dryRun"`
}

// NamespaceInfo describes a namespace that is declared, or that clients use.
type NamespaceInfo struct {
	Name     string `json:"name"`
	Declared bool   `json:"declared"`
	Adopted  bool   `json:"adopted"` // it is declared, but keeps the plain names
	// Topics and Groups are the plain names that it owns. A name such as prod%orders says itself where it belongs.
	Topics []string `json:"topics"`
	Groups []string `json:"groups"`
}

// NamespaceClash is a topic or group without an owner that the clients of several namespaces use.
type NamespaceClash struct {
	Topic      string   `json:"topic,omitempty"`
	Group      string   `json:"group,omitempty"`
	Namespaces []string `json:"namespaces"`
}

// NamespaceTable is the response body of GET_NAMESPACES.
type NamespaceTable struct {
	Namespaces []NamespaceInfo  `json:"namespaces"`
	Clashes    []NamespaceClash `json:"clashes"`
}
