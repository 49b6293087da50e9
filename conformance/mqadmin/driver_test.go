// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// printed holds a command's standard output and standard error.
type printed struct{ out, err string }

// driver is a JVM that runs the Java mqadmin (see Driver.java).
type driver struct {
	in     io.WriteCloser
	stdout *bufio.Reader
}

// silentLog keeps the client library's logging out of the output.
const silentLog = `<configuration><root level="OFF"/></configuration>`

func newDriver(t *testing.T) *driver {
	t.Helper()
	lib, err := target.JavaLib()
	require.NoError(t, err)
	home := t.TempDir()
	log := filepath.Join(home, "logback.xml")
	require.NoError(t, os.WriteFile(log, []byte(silentLog), 0o644))
	line := target.Prioritized("java", "-XX:TieredStopAtLevel=1", "-Duser.home="+home, "-Djava.io.tmpdir="+home, "-Duser.timezone=UTC",
		"-Drmq.logback.configurationFile="+log, "-cp", lib, "Driver.java")
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+home)
	var stderr bytes.Buffer // captured, because the JVM warns about the libraries' use of sun.misc.Unsafe
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = in.Close()
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Logf("the JVM ended with %v\n%s", err, stderr.String())
		}
	})
	return &driver{in, bufio.NewReader(out)}
}

// run runs a command. A command that loops is stopped after limit.
func (d *driver) run(limit time.Duration, words ...string) (printed, error) {
	var line strings.Builder
	fmt.Fprint(&line, int(limit.Seconds()))
	for _, word := range words {
		line.WriteString(" =" + base64.StdEncoding.EncodeToString([]byte(word)))
	}
	if _, err := io.WriteString(d.in, line.String()+"\n"); err != nil {
		return printed{}, err
	}
	resp, err := d.stdout.ReadString('\n')
	if err != nil {
		return printed{}, err
	}
	first, second, _ := strings.Cut(strings.TrimSuffix(resp, "\n"), " ")
	out, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(first, "="))
	if err != nil {
		return printed{}, err
	}
	errors, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(second, "="))
	return printed{string(out), string(errors)}.maskRelease(), err
}

func (p printed) maskRelease() printed {
	return printed{target.MaskRelease(p.out), target.MaskRelease(p.err)}
}
