// SPDX-License-Identifier: Apache-2.0

package namespace

import (
	"strings"
	"testing"
)

func TestStoredNamesAreThoseOfClientSideNamespaces(t *testing.T) {
	for name, stored := range map[string]string{
		"orders": "prod%orders", "%RETRY%billing": "%RETRY%prod%billing", "%DLQ%billing": "%DLQ%prod%billing",
		"%LMQ%$chat$room": "%LMQ%$prod%chat$room", "%LMQ%device": "%LMQ%prod%device", "test%orders": "prod%test%orders",
		"ORDER_REPLY_TOPIC": "prod%ORDER_REPLY_TOPIC",
	} {
		if got := Qualify("prod", name); got != stored || Qualify("prod", stored) != stored {
			t.Errorf("%s is stored as %s, want %s", name, got, stored)
		}
		if got := Strip("prod", stored); got != name || Of(stored) != "prod" || Strip("test", stored) != stored {
			t.Errorf("%s of %q is shown as %s, want %s", stored, Of(stored), got, name)
		}
	}
}

func TestSharedNamesHaveNoNamespace(t *testing.T) {
	for _, name := range []string{"", "TBW102", "RMQ_SYS_TRACE_TOPIC", "CLIENT_INNER_PRODUCER", "%RETRY%TOOLS_CONSUMER"} {
		if got := Qualify("prod", name); got != name || Of(name) != "" {
			t.Errorf("%s is stored as %s, in the namespace %q", name, got, Of(name))
		}
	}
}

func TestNamesThatCannotBeDeclared(t *testing.T) {
	for _, ns := range []string{"", "a%b", "a b", "生产", "RETRY", "rmq_sys_x", strings.Repeat("a", MaxBytes+1)} {
		if Validate(ns) == nil {
			t.Errorf("%q is accepted", ns)
		}
	}
	if err := Validate("MQ_INST_1-a"); err != nil {
		t.Error(err)
	}
}
