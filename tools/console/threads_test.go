// SPDX-License-Identifier: Apache-2.0

package console

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBusyThreadsOfTheGroupComeFirst(t *testing.T) {
	const group = "billing-of-all-orders" // fills the 40 columns of the name
	var dump strings.Builder
	for _, thread := range [][2]string{
		{"ConsumeMessageThread_" + group + "_2_1", "com.shop.Other.consume"},
		{"ConsumeMessageThread_" + group + "_1", "java.util.concurrent.ThreadPoolExecutor.getTask"},
		{"main", "java.lang.Thread.sleep"},
		{"ConsumeMessageThread_" + group + "_7", "com.shop.Billing.consume"},
	} {
		fmt.Fprintf(&dump, "%-40sTID: 1 STATE: WAITING\n%-40s%s(X.java:1)\n\n", thread[0], thread[0], thread[1])
	}
	sorted, busy := sortThreads(dump.String(), group)
	require.Equal(t, 1, busy)
	require.Equal(t, []string{"consume(", "getTask(", "consume(", "sleep("}, regexp.MustCompile(`\w+\(`).FindAllString(sorted, -1))
	require.Less(t, strings.Index(sorted, "Billing"), strings.Index(sorted, "Other"))
}
