// SPDX-License-Identifier: Apache-2.0

package released

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/proxy"
	"rocketd/route"
)

// testdata records the public interface of each release. COMMIT.export has the exported Go names, and offered.txt
// everything else. docs/HACKING.md has the commands that add a release.
const released = "testdata"

// TestReleasedGoNamesStay compares every importable package with its export data of each release.
func TestReleasedGoNamesStay(t *testing.T) {
	current := filepath.Join(t.TempDir(), "current.export")
	apidiff(t, "-w", current, "rocketd")
	upgradeNotes, err := os.ReadFile(filepath.Join(moduleRoot(t), "CHANGELOG.md"))
	require.NoError(t, err)
	releases, err := filepath.Glob(filepath.Join(moduleRoot(t), "conformance/released", released, "*.export"))
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	for _, release := range releases {
		for change := range strings.Lines(apidiff(t, "-incompatible", withCurrentPaths(t, release), current)) {
			if unexported.MatchString(change) {
				continue
			}
			name := changedName.FindStringSubmatch(strings.NewReplacer("(*", "", ")", "").Replace(change))
			switch {
			case filepath.Base(release) != "2c98264.export" || name == nil:
				t.Errorf("incompatible with %s; keep the name, as a deprecated alias if it has moved:\n%s", filepath.Base(release), change)
			case strings.Contains(change, "changed from") && (name[1] == "store/vfs" || strings.Contains(change, "rocketd/vfs.FS") &&
				strings.Contains(change, "store/vfs.FS") && name[1] != "broker/meta"): // apidiff does not follow an alias into another package
			case name[1] == "broker" && strings.HasPrefix(name[2], "Config."):
				_, promoted := reflect.TypeFor[broker.Config]().FieldByName(strings.TrimPrefix(name[2], "Config."))
				assert.True(t, promoted, "broker.%s is gone", name[2])
			default: // 95b2084 made these changes, before the compatibility promise covered their packages.
				listed := strings.Contains(string(upgradeNotes), "`"+path.Base(name[1])+"."+name[2]+"`")
				assert.True(t, listed, "CHANGELOG.md must list this change:\n%s", change)
			}
		}
	}
}

// moduleRoot returns the directory of the product's module.
func moduleRoot(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../..")
	require.NoError(t, err)
	return dir
}

// apidiff runs the tool on whole modules and returns its output.
func apidiff(t *testing.T, args ...string) string {
	t.Helper()
	tool, err := exec.Command("go", "tool", "-n", "apidiff").Output()
	require.NoError(t, err)
	cmd := exec.Command(strings.TrimSpace(string(tool)), append([]string{"-m"}, args...)...)
	cmd.Dir = moduleRoot(t)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s%s", out, &stderr)
	return string(out)
}

var (
	// changedName finds the package and the name in a line of apidiff.
	changedName = regexp.MustCompile(`^- \./([\w/]+)\.([\w.]+):`)
	// unexported matches changes of unexported types that an exported name leads to. No other package can name them.
	unexported = regexp.MustCompile(`^- \./[\w/]+\.[a-z]\w*:`)
)

// TestReleasedNamesStay checks launchers, commands, options, configuration keys, example programs, members of JSON
// output, metrics with their labels, HTTP paths, and the image's paths and environment variables.
func TestReleasedNamesStay(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(released, "offered.txt"))
	require.NoError(t, err)
	now := offered(t)
	var missing []string
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		if !slices.Contains(now, line) {
			missing = append(missing, line)
		}
	}
	require.Empty(t, strings.Join(missing, "\n"), "scripts, configuration files and dashboards use these")
	if os.Getenv("UPDATE_GOLDEN") != "" {
		require.NoError(t, os.WriteFile(filepath.Join(released, "offered.txt"), []byte(strings.Join(now, "\n")+"\n"), 0o644))
	}
}

var (
	optionLine  = regexp.MustCompile(`(?m)^ +(-[^ \[]+(?:, --[^ \[]+)?)(?:\[=true\|false\])?( <arg>| [a-z]\S*)?(?:  |$)`)
	commandLine = regexp.MustCompile(`(?m)^  (\w+)  +\S`)
	adminLine   = regexp.MustCompile(`(?m)^ +(\w+) +\S`)
	keyLine     = regexp.MustCompile(`(?m)^(\w+)=`)
	ownOption   = regexp.MustCompile("`(--[a-z-]+)")
	className   = regexp.MustCompile(`\w+\.\w+(?:[,.]|$)`)
)

// offered returns one line for each name that a script or a configuration file may use. Most come from the help output.
func offered(t *testing.T) []string {
	bin := t.TempDir()
	build := exec.Command("go", "build", "-o", bin, "./cmd/rocketd", "./cmd/mqtools")
	build.Dir = moduleRoot(t)
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	output := func(args ...string) string {
		cmd := exec.Command(filepath.Join(bin, args[0]), args[1:]...)
		cmd.Env = append(os.Environ(), "HOME="+bin)
		out, _ := cmd.CombinedOutput() // many commands exit with a non-zero code after printing help
		return string(out)
	}
	var lines []string
	add := func(what string, found *regexp.Regexp, in string) (names []string) {
		for _, match := range found.FindAllStringSubmatch(in, -1) {
			names = append(names, match[1])
			lines = append(lines, strings.TrimSpace(what+" "+strings.Join(match[1:], "")))
		}
		return names
	}
	launchers, err := os.ReadDir(filepath.Join(build.Dir, "bin"))
	require.NoError(t, err)
	for _, file := range launchers {
		lines = append(lines, "bin/"+file.Name())
	}
	for _, server := range []string{"namesrv", "broker", "standalone", "controller"} {
		add("rocketd "+server, optionLine, output("rocketd", server, "-h"))
		add(server+" key", keyLine, output("rocketd", server, "-p"))
	}
	add("rocketd proxy", optionLine, output("rocketd", "proxy", "-h"))
	for _, group := range [][]string{{"rocketd", "store"}, {"rocketd", "route"}, {"rocketd", "console"}, {"rocketd", "migrate"}, {"mqtools", "bench"}} {
		name := strings.Join(group, " ")
		for _, command := range add(name, commandLine, output(append(group, "-h")...)) {
			add(name+" "+command, optionLine, output(append(slices.Clone(group), command, "-h")...))
		}
	}
	_, commands, found := strings.Cut(output("rocketd", "admin"), ":\n")
	require.True(t, found)
	for _, command := range add("mqadmin", adminLine, commands) {
		add("mqadmin "+command, optionLine, output("rocketd", "admin", "help", command))
	}
	page, err := os.ReadFile(filepath.Join(build.Dir, "docs/mqadmin.md"))
	require.NoError(t, err)
	// Apache RocketMQ's help does not have these options
	for _, match := range ownOption.FindAllStringSubmatch(string(page), -1) {
		if option := match[1]; !strings.Contains(output("rocketd", "admin", "topicList", option, "-h"), "Unrecognized") {
			lines = append(lines, "mqadmin "+option)
		}
	}
	_, classes, found := strings.Cut(output("mqtools"), "example: ")
	require.True(t, found)
	for _, class := range className.FindAllString(classes, -1) {
		lines = append(lines, "tools.sh "+strings.TrimRight(class, ",."))
	}
	return slices.Compact(slices.Concat(lines, configKeys[proxy.Config]("proxy"), configKeys[route.Config]("route"), jsonMembers(t), served(t), image(t)))
}

// configKeys returns the configuration keys of a program that has no option to print them.
func configKeys[Config any](program string) (lines []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Config]()) {
		if key, _, _ := strings.Cut(field.Tag.Get("conf"), ","); key != "" && key != "-" {
			lines = append(lines, program+" key "+key)
		}
	}
	return lines
}
