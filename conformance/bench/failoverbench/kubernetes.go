// SPDX-License-Identifier: Apache-2.0

// kubernetes.go: installs the Helm chart on a real one-node cluster (cluster.sh), and measures what upgrades, failures and
// scaling cost Java clients inside and outside it. `make kubernetes` runs it.

package failoverbench

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// startClientPod starts the pod that lends its network to the clients.
const startClientPod = `
kubectl run clients --image rocketd --image-pull-policy Never -- sleep 1234567
kubectl wait --for condition=Ready pod/clients --timeout 5m`

// buildAndStart unpacks the last release into STATE/last, builds it and the checkout, and runs cluster.sh. Its arguments
// are TOOLS, STATE, and the directory of -last-release.
const buildAndStart = `
chmod 755 "$2"
mkdir "$2/last"
git archive "$(sed -n 's/^commit //p' .ci/last-release.txt)" | tar -x -C "$2/last"
[ -n "$3" ] || sh "$2/last/packaging/tree" linux amd64 "$2/last-release" >&2
sh packaging/tree linux amd64 "$2/release" >&2
exec bash "$0" "$1" "$2" "$2/release" "${3:-$2/last-release}"`

// kubernetes is a running cluster.
type kubernetes struct {
	state    string
	enter    []string   // runs a command on the node
	starting sync.Mutex // JVMs that start together can time out
}

func measureKubernetes() (err error) {
	selected, err := selectScenarios(modes, only)
	if err != nil {
		return err
	}
	k, stop, err := startKubernetes()
	if err != nil {
		return err
	}
	defer func() {
		if err != nil || keep {
			_ = k.run("cluster", `kubectl get pods -A; cp -rL /var/log/pods "$STATE/pods"`) // the error at hand matters more
			fmt.Println("The logs are in", k.state)
		}
		if keep {
			fmt.Printf("Press Enter to stop the cluster. To use it: %s COMMAND\n", strings.Join(k.enter, " "))
			_, _ = fmt.Scanln() // any input or its end will do
		}
		if err = errors.Join(err, stop()); err == nil && !keep {
			err = os.RemoveAll(k.state)
		}
	}()
	if err := k.run("cluster", startClientPod); err != nil {
		return err
	}
	failures := make([]error, len(selected))
	var running sync.WaitGroup
	for i, s := range selected {
		running.Go(func() { failures[i] = k.measure(s) })
		if !parallel {
			running.Wait()
		}
	}
	running.Wait()
	return errors.Join(failures...)
}

func startKubernetes() (k *kubernetes, stop func() error, err error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, nil, err
	}
	k = new(kubernetes)
	if k.state, err = os.MkdirTemp("", "kubernetes"); err != nil {
		return nil, nil, err
	}
	tools := filepath.Join(cache, "rocketd", "kubernetes")
	cmd := exec.Command("sh", "-ec", buildAndStart, filepath.Join(sourceDir, "cluster.sh"), tools, k.state, lastRelease)
	cmd.Stderr = os.Stderr
	lifeline, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return nil, nil, err
	}
	stop = func() error { return errors.Join(lifeline.Close(), cmd.Wait()) }
	line, _ := bufio.NewReader(out).ReadString('\n') // without a line the script has failed
	pid, err := os.ReadFile(filepath.Join(k.state, "pid"))
	if line != "ready\n" || err != nil {
		return nil, nil, errors.Join(errors.New("the Kubernetes cluster failed to start"), stop())
	}
	dir, err := os.Getwd()
	k.enter = []string{"nsenter", "-t", strings.TrimSpace(string(pid)), "-U", "-n", "-m", "-p", "-u", "env", "-C", dir,
		"STATE=" + k.state, "HOME=" + k.state, "KUBECONFIG=" + filepath.Join(k.state, "kubeconfig"),
		"TOOLS=" + tools, "PATH=" + filepath.Join(tools, "env", "bin") + ":" + os.Getenv("PATH")}
	return k, stop, err
}

// run runs a shell script on the node, and appends its output to a log.
func (k *kubernetes) run(log, script string) error {
	const wrapper = `timeout 30m sh -exc "$0" >>"$STATE/$1.log" 2>&1 || { tail -n 30 "$STATE/$1.log"; exit 1; }`
	out, err := exec.Command(k.enter[0], slices.Concat(k.enter[1:], []string{"sh", "-c", wrapper, script, log})...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w:\n%s", script, err, out)
	}
	return nil
}

func (k *kubernetes) runStep(namespace, function string) error {
	return k.run(namespace, fmt.Sprintf("sh %s/kubernetes.sh %s %s", sourceDir, namespace, function))
}
