// SPDX-License-Identifier: Apache-2.0

// sources.go: where each configuration value came from, for -p.

package main

import (
	"maps"
	"strings"

	"rocketd/internal/base/settings"
)

const (
	javaSource   = "JAVA_OPT, JAVA_OPT_EXT or the TLS properties file"
	memorySource = "the available memory"
)

// sources follows a configuration while it is loaded. The zero value is ready to use.
type sources struct {
	values map[string]string // by key, at the last call of mark
	of     map[string]string // by key; a default has no entry
}

// mark attributes the changes since its last call to source. The first call records the defaults.
func (s *sources) mark(source string, targets ...any) {
	if s.values == nil {
		s.values, s.of = map[string]string{}, map[string]string{}
	}
	seen := map[string]bool{} // a NameServer and its controller have keys in common
	for _, target := range targets {
		for _, key := range settings.Keys(target) {
			if seen[key.Name] {
				continue
			}
			if before, known := s.values[key.Name]; known && before != key.Default && source != "" {
				s.of[key.Name] = source
			}
			seen[key.Name], s.values[key.Name] = true, key.Default
		}
	}
}

// markVariables attributes keys to their environment variables, whether or not their values have changed.
func (s *sources) markVariables(variables map[string]string, targets ...any) {
	s.mark("", targets...)
	maps.Copy(s.of, variables)
}

// format returns the keys of cfg as a properties file, with a comment above each value that is not a default.
func (s *sources) format(cfg any) string {
	var text strings.Builder
	for line := range strings.Lines(settings.Format(cfg)) {
		if key, _, _ := strings.Cut(line, "="); s.of[key] != "" {
			text.WriteString("# from " + s.of[key] + "\n")
		}
		text.WriteString(line)
	}
	return text.String()
}
