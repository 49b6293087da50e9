// SPDX-License-Identifier: Apache-2.0

// deadletters.go: reads the counts of dead letters from any kind of Broker.

package doctor

import (
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/adminclient"
)

// LacksRedrive reports whether a Broker is known to be Apache RocketMQ or rocketd 0.3.0. The latter would report
// GET_DEAD_LETTERS as a client's unsupported request.
func (b *Broker) LacksRedrive() bool {
	version := b.Status[diagnostics.VersionField]
	return len(b.Status) > 0 && (version == "" || strings.HasPrefix(version, "0.3."))
}

// ReadDeadLetters returns the current state of a group's dead-letter queue on a Broker.
func ReadDeadLetters(a *adminclient.Admin, b *Broker, group string) (adminclient.DeadLetters, error) {
	if b.LacksRedrive() {
		return a.StatelessDeadLettersAt(b.Holder, group)
	}
	return a.DeadLettersAt(b.Holder, group)
}
