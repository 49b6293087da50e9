// SPDX-License-Identifier: Apache-2.0

// format.go: formats figures for the manual. Spread and Ratio keep more digits, for standard output.

package rounds

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Figure formats a measurement with two significant digits and at most two decimals. Runs differ by 10 % and more, so
// further digits are noise.
func Figure(v float64) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.1e", v), 64) // a formatted float always parses
	switch size := math.Abs(rounded); {
	case size == 0 || size >= 10:
		return Count(int64(rounded))
	case size >= 1:
		return fmt.Sprintf("%.1f", rounded)
	}
	return fmt.Sprintf("%.2f", v)
}

// Count formats an exact number with thousands separators.
func Count[N int | int64](n N) string {
	text := strconv.FormatInt(int64(n), 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// RoundedRatio formats a / b as a Figure, or returns "" if b is 0.
func RoundedRatio(a, b float64) string {
	if b == 0 {
		return ""
	}
	return Figure(a / b)
}

// Seconds formats a duration, as in "60 s".
func Seconds(d time.Duration) string { return fmt.Sprintf("%g s", d.Seconds()) }

// Heap formats the value of Java's -Xmx option, as in "4 GiB".
func Heap(size string) string {
	return strings.NewReplacer("g", " GiB", "m", " MiB").Replace(strings.ToLower(size))
}
