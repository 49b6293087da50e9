// SPDX-License-Identifier: Apache-2.0

// eachbroker.go: applies a change to several Brokers. Java stops at the first failure and does not report which were
// skipped.

package mqadmin

import (
	"cmp"
	"fmt"
	"strings"

	"rocketd/tools/adminclient"
)

// eachBroker applies a change to every Broker, continuing after failures. The error wraps the first failure and, if
// there are several Brokers, lists each one that failed.
func (s *session) eachBroker(addrs []string, change func(addr string) error) error {
	var first error
	var reasons []string
	for _, addr := range addrs {
		if err := change(addr); err != nil {
			first = cmp.Or(first, err)
			s.missedBrokers = append(s.missedBrokers, addr)
			reasons = append(reasons, addr+": "+adminclient.ReasonOf(err))
		}
	}
	if first == nil || len(addrs) == 1 {
		return first
	}
	return fmt.Errorf("%w\nThe change failed on %d of %d Brokers. Fix the cause and repeat the command:\n  %s", first, len(reasons), len(addrs), strings.Join(reasons, "\n  "))
}
