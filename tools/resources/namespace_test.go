// SPDX-License-Identifier: Apache-2.0

package resources

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMistakesInNamespacesAreReportedWithTheirLine(t *testing.T) {
	const adopts = "\n  - {name: a, adopt: true, groups: [g]}"
	for entries, want := range map[string]string{
		"\n  - name: a%b":                                    `2: the namespace "a%b" must consist of`,
		"\n  - adopt: true":                                  "2: the namespace has no name",
		"\n  - {name: a, topics: [T]}":                       "2: topics and groups need adopt: true",
		"\n  - {name: a, adopt: true, topics: [TBW102]}":     "2: TBW102 is a system",
		adopts + "\n  - name: a":                             "3: the namespace a is already declared in line 2",
		adopts + "\n  - {name: b, adopt: true, groups: [g]}": "3: the adopted group g is already declared in line 2",
	} {
		_, err := load(t, "namespaces:"+entries)
		require.ErrorContains(t, err, "r.yaml:"+want)
	}
}
