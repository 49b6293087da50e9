// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/version"
)

func TestUnknownCommandGetsSuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"nonsense":             "rocketd has no command nonsense. rocketd --help lists the commands.",
		"brokr -c x":           "rocketd has no command brokr. Did you mean broker? rocketd --help lists the commands.",
		"doctor":               "rocketd has no command doctor. Did you mean admin? rocketd --help lists the commands.",
		"migrate chek -c x":    "rocketd migrate has no command chek. Did you mean check? rocketd migrate --help lists the commands.",
		"store check":          "rocketd store check needs the store directory of a stopped Broker (storePathRootDir, by default ~/store)\nusage: rocketd store check DIR [flags]",
		"migrate check x.conf": "rocketd migrate check needs the configuration file as an option: -c broker.conf\nusage: rocketd migrate check [-c broker.conf] [flags]",
		"store nonsense":       "rocketd store has no command nonsense. rocketd store --help lists the commands.",
		"--nonsense":           "Unrecognized option: --nonsense; rocketd --help lists the options",
	} {
		root := rootCommand()
		root.SetArgs(strings.Fields(line))
		require.EqualError(t, root.Execute(), want)
	}
}

func TestEveryCommandHasHelp(t *testing.T) {
	helpOf := func(line ...string) string {
		root := rootCommand()
		var out bytes.Buffer
		root.SetOut(&out)
		root.SetArgs(line)
		require.NoError(t, root.Execute(), line)
		return out.String()
	}
	for pending := []*cobra.Command{rootCommand()}; len(pending) > 0; pending = append(pending[1:], pending[0].Commands()...) {
		if line := strings.Fields(pending[0].CommandPath())[1:]; !pending[0].DisableFlagParsing { // package mqadmin has its own parser and tests
			require.Regexp(t, "[Uu]sage:", helpOf(append(line, "-h")...), line)
			require.Equal(t, helpOf(append(line, "-h")...), helpOf(append(line, "--help")...), line)
		}
	}
	for _, line := range []string{"broker", "standalone", "migrate check"} {
		require.Contains(t, helpOf(append(strings.Fields(line), "-h")...), "--enable-proxy", line)
	}
	require.Contains(t, helpOf("-h"), "doctor")
}

func TestVersion(t *testing.T) {
	root := rootCommand()
	var out bytes.Buffer
	root.SetOut(&out)
	root.SetArgs([]string{"--version"})
	require.NoError(t, root.Execute())
	require.Equal(t, "rocketd "+version.Text()+"\n", out.String())
}
