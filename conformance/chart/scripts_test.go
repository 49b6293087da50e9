// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// listBlocking runs blocking_brokers on the pod list in $work/response.
const listBlocking = `
for name in flatten fetch_all is_ready blocking_brokers; do eval "$(sed -n "/^$name() {/,/^}/p" kubernetes.sh check.sh)"; done
must() { :; }
fetch_all pods
blocking_brokers`

func TestUpgradeWaitsOnlyForBrokersThatItWouldNotReplaceFirst(t *testing.T) {
	const pod = `{"metadata": {"name": "mq-a-%d", "uid": "u", "labels": {"app.kubernetes.io/instance": "mq"}}, "status": {"conditions": [
		{"type": "Initialized", "status": "True"}, {"type": "Ready", "observedGeneration": 1, "status": %q}]}}`
	for ready, want := range map[string]string{"True True True": "", "False True True": "mq-a-1\n", "True False True": "mq-a-2\n", "True True False": ""} {
		var items []string
		for i, status := range strings.Fields(ready) {
			items = append(items, fmt.Sprintf(pod, i+1, status))
		}
		var response bytes.Buffer
		require.NoError(t, json.Indent(&response, []byte(`{"items": [`+strings.Join(items, ",")+`]}`), "", "  "))
		work := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(work, "response"), response.Bytes(), 0o600))
		cmd := exec.Command("sh", "-ec", listBlocking)
		cmd.Dir, cmd.Env = chart+"/scripts", append(os.Environ(), "work="+work, "NAME=mq", "RELEASE=mq", "REPLICAS=a=3")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Equal(t, want, string(out), ready)
	}
}

// runInJob runs a script with the variables of the Job mq-prepare, and without the Kubernetes API.
func runInJob(t *testing.T, script, values string, env ...string) (string, error) {
	t.Helper()
	const functions = `eval "$(sed '$d; /^work=/d' kubernetes.sh)"; event() { :; }; `
	cmd := exec.Command("sh", "-ec", functions+script)
	cmd.Dir, cmd.Env = chart+"/scripts", append(os.Environ(), "work="+t.TempDir())
	job := render(t, "--set", "upgrade.hooks=true,auth.enabled=true", "--set-string", values)["Job/mq-prepare"]
	for _, v := range job.Spec.Template.Spec.Containers[0].Env {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestJobRejectsKeysThatWouldStopAServer(t *testing.T) {
	in, err := target.Checkout(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, in.Command("mqbroker", "-p").Run()) // builds the binary
	in.Env = append(in.Env, "HOME="+in.Home, "ROCKETD_LISTEN_PORT=0", "PATH="+in.Root+"/bin:"+in.Root+"/build:"+os.Getenv("PATH"))
	const variable = ",broker.env[0].name=ROCKETD_METRICS_CREDENTIALS"
	for values, want := range map[string]string{
		"broker.config.defaultTopicQueueNums=0" + variable: "Error: broker.config: defaultTopicQueueNums=0",
		"broker.config.routes=/missing":                    "Error: broker.config: routes",
		"broker.config.routes=/missing" + variable:         "Warning: broker.config: routes",
		"nameserver.config.maxKvConfigBytes=0":             "Error: nameserver.config: .*maxKvConfigBytes=0",
		"proxy.config.renewSchedulePeriodMillis=1":         "Error: proxy.config: .*renewSchedulePeriodMillis=1",
		"nameserver.config.maxKvConfigBytes=4096":          "^Warning: nameserver.config has no effect.*\n$",
	} {
		out, err := runInJob(t, ". ./configuration.sh", values, in.Env...)
		require.Regexp(t, want, out)
		require.Equal(t, strings.HasPrefix(want, "Error"), err != nil, out)
	}
}

func TestAddedNameServerGetsNoClientsUntilItKnowsAllBrokers(t *testing.T) {
	const (
		all   = `{0:"a-1:10911",2:"a-2:10911"} "perm":6`
		probe = `mqadmin() { case $3 in 127.*) echo "$OWN" ;; *) echo "$OTHERS" ;; esac; }; . ./nameserver-started.sh`
	)
	for own, started := range map[string]bool{all: true, `{2:"a-2:10911"} "perm":6`: false, "": false} {
		cmd := exec.Command("sh", "-c", probe, "sh", "mq-namesrv")
		cmd.Dir, cmd.Env = chart+"/scripts", append(os.Environ(), "OWN="+own, "OTHERS="+all)
		require.Equal(t, started, cmd.Run() == nil, own)
	}
}
