// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
	"rocketd/internal/testing/testkit"
	"rocketd/tools/mqadmin"
)

func TestStandaloneNameServerAuthenticatesIfConfigured(t *testing.T) {
	const enabled = "namesrvAuthenticationEnabled=true\n"
	for lines, rejects := range map[string]bool{"": true, enabled: true, enabled + "authenticationDryRun=true\n": false} {
		names := testkit.FreeAddr(t)
		in := newDeclaringInstallation(t, withACL+withInternalUser+lines+"configBlackList=enableTopicList\nnamesrvAddr="+names+"\n")
		in.write("broker.conf", `initAuthenticationUser={"username":"ops","password":"of-ops"}`)
		stop := in.mustStart("standalone")
		for _, line := range []string{"resources export --wait 1m", "sendMessage -t Events -p hello", "deleteTopic -c DefaultCluster -t Orders"} {
			out, code := asOps(names, line)
			require.Zero(t, code, out)
		}
		out, _ := asOps(names, "updateNamesrvConfig -k enableTopicList -v false")
		require.Contains(t, out, "black list")

		var unsigned strings.Builder
		code := mqadmin.Main([]string{"wipeWritePerm", "-b", "a", "-n", names, "--strict"}, &unsigned, &unsigned, func(string) string { return "" })
		require.Equal(t, rejects, code != 0, unsigned.String())
		stop()
	}
	out, stop := newDeclaringInstallation(t, enabled+"namesrvAddr="+testkit.FreeAddr(t)).start("boot success", "standalone", "--enable-proxy=false")
	require.Nil(t, stop, out)
	require.Contains(t, out, "needs the innerClientAuthenticationCredentials")
}

func TestS12PrintedConfigurationHasNoPasswordOfAURL(t *testing.T) {
	in := &installation{t: t, home: t.TempDir()}
	for _, key := range []string{"archiveUrl", "objectStoreEndpoint", "consoleUrl", "consoleWebhookUrl", "metricsGrpcExporterTarget", "namesrvAddr"} {
		in.write("broker.conf", key+`="https://me:hunter2@localhost"`+"\n") // the quotes cause a warning
	}
	in.write("broker.conf", "rmqAddressServerDomain=me:hunter2@localhost\n")
	for _, option := range []string{"-p", "-m"} {
		out, err := in.command("broker", option, "objectStoreEndpoint=me:hunter2@localhost").CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.NotContains(t, string(out), "hunter2")
	}
}

// protectiveValues returns a value for each security key that is not its default.
func protectiveValues() map[string]string {
	special := map[string]string{
		"tls.server.mode": "enforcing", "innerLinkMode": "enforcing", "tls.config.file": os.DevNull, "metricsCredentials": "me:pw",
		"bindAddress": loopback, "proxyProtocolTrustedAddresses": loopback,
	}
	values := map[string]string{}
	for _, key := range settings.SecurityKeys() {
		values[key] = cmp.Or(special[key], "true")
		if settings.Protects(key, "false") {
			values[key] = "false"
		}
	}
	delete(values, "brokerConfigPath") // it only selects the file
	return values
}

// provide puts values into a source of configuration, and returns the variables that this needs.
func (in *installation) provide(source string, values map[string]string) (env []string) {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, key+"="+values[key])
		env = append(env, envName(key)+"="+values[key])
	}
	switch source {
	case "variables":
		return env
	case "JAVA_OPT":
		return []string{"JAVA_OPT=-D" + strings.Join(pairs, " -D")}
	case "rmq-proxy.json":
		text, err := json.Marshal(values)
		require.NoError(in.t, err)
		in.write("conf/rmq-proxy.json", string(text))
	default:
		// An unknown key in the line after a secret is reported without its name.
		in.write("broker.conf", strings.Join(pairs, "\nmetricsLabel=a:b\n"))
	}
	return nil
}

// requireAllReported calls run with the security keys until each has been printed with its value, or named in a warning
// or an error. It needs several runs, because an error hides the other keys.
func requireAllReported(t *testing.T, values map[string]string, run func() (printed, problems string)) {
	for len(values) > 0 {
		before := len(values)
		printed, problems := run()
		problems = regexp.MustCompile(`(did you mean|without|needs|unless|: set) \S+`).ReplaceAllString(problems, "")
		maps.DeleteFunc(values, func(key, value string) bool {
			applied := strings.Contains(printed, "\n"+settings.Show(key, value)+"\n")
			return applied || strings.Contains(problems, key) || strings.Contains(problems, envName(key))
		})
		require.Less(t, len(values), before, "ignored silently: %v\n%s", values, problems)
	}
}

func TestNoSecurityKeyIsIgnoredSilently(t *testing.T) {
	// httpsOnly ends the start of a route, which has no -p, before it connects.
	const route = "from=a\nto=b\nfromNamesrvAddr=127.0.0.1:1\ntoNamesrvAddr=127.0.0.1:2\ntopics=T\nhttpsOnly=true\n"
	for name, server := range map[string]struct {
		args, base, file string
		unprinted        []string // keys that the server applies, but does not print
	}{
		"namesrv":             {args: "namesrv -p"},
		"embedded controller": {args: "namesrv -p", base: "enableControllerInNamesrv=true\n"},
		"controller":          {args: "controller -p"},
		"broker":              {args: "broker -p"},
		"broker with proxy":   {args: "broker --enable-proxy -p"},
		"standalone":          {args: "standalone -p"},
		"local proxy":         {args: "proxy -pm local -p"},
		"cluster proxy":       {args: "proxy -p", file: "rmq-proxy.json", unprinted: keysOf(defaultProxyConfig().TLS)},
		"route":               {args: "route", base: route, unprinted: []string{"metricsCredentials"}},
	} {
		for _, source := range []string{cmp.Or(server.file, "file"), "variables", "JAVA_OPT"} {
			t.Run(name+"/"+source, func(t *testing.T) {
				values := protectiveValues()
				maps.DeleteFunc(values, func(key, _ string) bool { return source != server.file && slices.Contains(server.unprinted, key) })
				requireAllReported(t, values, func() (string, string) {
					in := &installation{t: t, home: t.TempDir()}
					in.write("broker.conf", server.base)
					cmd := in.command(strings.Fields(server.args)...)
					var problems strings.Builder
					cmd.Env, cmd.Stderr = append(cmd.Env, in.provide(source, values)...), &problems
					printed, _ := cmd.Output() // a failed start is one way to report a key
					return string(printed), problems.String()
				})
			})
		}
	}
}

func TestAProxyInsideABrokerReportsTheSecurityKeysOfItsFile(t *testing.T) {
	values := protectiveValues()
	requireAllReported(t, values, func() (string, string) {
		in := newDeclaringInstallation(t, "")
		members := maps.Clone(values)
		members["grpcServerPort"] = "-1" // ends the start after the checks
		in.provide("rmq-proxy.json", members)
		out, stop := in.start("boot success", "broker", "--enable-proxy")
		require.Nil(t, stop, out)
		return "", out
	})
}

func TestABrokerNamesTheServersThatReadANameServerKey(t *testing.T) {
	in := &installation{t: t, home: t.TempDir()}
	in.write("broker.conf", "namesrvAuthenticationEnabled=true\n")
	out, err := in.command("broker", "-p").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "only standalone and mqnamesrv read namesrvAuthenticationEnabled")
}
