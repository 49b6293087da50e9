// SPDX-License-Identifier: Apache-2.0

// The 5.x releases of Apache RocketMQ that the tests run.

package target

import (
	"regexp"
	"strings"
)

// PeerRelease is the release of Apache RocketMQ that the kind Java runs by default.
const PeerRelease = "5.5.1"

// Releases lists the values of Options.Release.
var Releases = []string{"5.3.3", "5.5.0", PeerRelease}

var (
	earlierTexts = strings.NewReplacer("V5_5_1", "V5_5_0", "/docs/faq/", "/docs/bestPractice/06FAQ")
	bloomFilter  = regexp.MustCompile(`\s*"bloomFilterData":\{[^}]*\},`)
)

// MaskRelease hides the texts that rocketd prints as 5.5.0 does, and not as the peer (ledger entry reported-version).
func MaskRelease(text string) string {
	return bloomFilter.ReplaceAllString(earlierTexts.Replace(text), "")
}
