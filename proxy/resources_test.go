// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// resourcePaths returns the chains of fields that lead from a message to a Resource.
func resourcePaths(m protoreflect.MessageDescriptor) (paths [][]protoreflect.FieldDescriptor) {
	if m == new(v2.Resource).ProtoReflect().Descriptor() {
		return [][]protoreflect.FieldDescriptor{nil}
	}
	for i := range m.Fields().Len() {
		if field := m.Fields().Get(i); field.Message() != nil {
			for _, rest := range resourcePaths(field.Message()) {
				paths = append(paths, append([]protoreflect.FieldDescriptor{field}, rest...))
			}
		}
	}
	return paths
}

func TestEveryResourceOfTheProtocolIsVisited(t *testing.T) {
	methods, checked := v2.File_apache_rocketmq_v2_service_proto.Services().ByName("MessagingService").Methods(), 0
	for i := range methods.Len() {
		for _, descriptor := range []protoreflect.MessageDescriptor{methods.Get(i).Input(), methods.Get(i).Output()} {
			kind, err := protoregistry.GlobalTypes.FindMessageByName(descriptor.FullName())
			require.NoError(t, err)
			for _, path := range resourcePaths(descriptor) {
				root := kind.New()
				at := root
				for _, field := range path {
					if field.IsList() {
						at = at.Mutable(field).List().AppendMutable().Message()
					} else {
						at = at.Mutable(field).Message()
					}
				}
				var visited []*v2.Resource
				visitNames(root.Interface(), func(r *v2.Resource) { visited = append(visited, r) }, nil)
				require.Len(t, visited, 1, "%s, %s", descriptor.Name(), path[len(path)-1].FullName())
				require.Same(t, at.Interface(), visited[0])
				checked++
			}
		}
	}
	require.Greater(t, checked, 30)
}

func TestCallWithoutANamespaceAllocs(t *testing.T) {
	s, ctx := new(Server), withCaller(t.Context(), nil)
	req, resp := &v2.SendMessageRequest{Messages: []*v2.Message{{Topic: &v2.Resource{Name: "orders"}}}}, new(v2.SendMessageResponse)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_ = s.enterNamespace(ctx, req)
		s.followDeclaration(ctx)
		callerOf(ctx).scope.toOwn(resp, "")
	}))
}
