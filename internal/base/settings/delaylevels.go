// SPDX-License-Identifier: Apache-2.0

// delaylevels.go: parses messageDelayLevel, a key of both the Broker and the Proxy.

package settings

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ParseDelayLevels returns at least one delay: element 0 is level 1.
func ParseDelayLevels(list string) ([]time.Duration, error) {
	units := map[byte]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour}
	var levels []time.Duration
	for text := range strings.SplitSeq(list, " ") {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		unit, ok := units[text[len(text)-1]]
		n, err := strconv.ParseInt(text[:len(text)-1], 10, 32)
		if !ok || err != nil || n < 0 {
			return nil, fmt.Errorf("messageDelayLevel: %q is not a number followed by s, m, h or d", text)
		}
		levels = append(levels, time.Duration(n)*unit)
	}
	if len(levels) == 0 {
		return nil, errors.New("messageDelayLevel is empty: delayed messages and retries would be delivered immediately; " +
			"remove the key to use the default levels")
	}
	return levels, nil
}
