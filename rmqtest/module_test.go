// SPDX-License-Identifier: Apache-2.0

package rmqtest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// shop is a test file of an external module.
const shop = `package shop

import (
	"testing"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"rocketd/rmqtest"
)

var shared *rmqtest.Server

func TestMain(m *testing.M) {
	shared = rmqtest.Run()
	defer shared.Close()
	m.Run()
}

func TestOrders(t *testing.T) {
	srv := shared.For(t)
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{srv.NamesrvAddr()}))
	if err != nil || p.Start() != nil {
		t.Fatal("no producer", err)
	}
	defer p.Shutdown()
	if _, err := p.SendSync(t.Context(), primitive.NewMessage("orders", []byte("a book"))); err != nil {
		t.Fatal(err)
	}
	if sent := srv.Messages("orders"); string(sent[0].Body) != "a book" {
		t.Fatal(sent)
	}
}
`

// TestAModuleElsewhere imports rmqtest from another module, following the README.
func TestAModuleElsewhere(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles another module")
	}
	t.Parallel()
	checkout, err := filepath.Abs("..")
	require.NoError(t, err)
	graph, err := exec.Command("go", "mod", "graph").CombinedOutput() // downloads the go.mod files that a build alone does not need
	require.NoError(t, err, "%s", graph)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "shop_test.go"), []byte(shop), 0o644))
	for _, args := range [][]string{
		{"mod", "init", "example.com/shop"},
		{"mod", "edit", "-require=rocketd@v0.0.0", "-replace=rocketd=" + checkout},
		{"test", "-mod=mod", "-vet=off", "./..."},
	} {
		cmd := exec.Command("go", args...)
		cmd.Dir = dir
		// Everything is in the module cache. GOFLAGS stays, so that the compiled packages are reused too.
		cmd.Env = append(os.Environ(), "GOPROXY=off", "GOSUMDB=off", "GOWORK=off")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "go %v: %s", args, out)
	}
}

// TestModules lists the dependencies that importing rmqtest adds to a module.
func TestModules(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", "rocketd/rmqtest").Output()
	require.NoError(t, err)
	modules := strings.Fields(string(out))
	slices.Sort(modules)
	require.Equal(t, []string{
		"github.com/beorn7/perks", "github.com/cespare/xxhash/v2", "github.com/dchest/siphash", "github.com/jonboulle/clockwork",
		"github.com/json-iterator/go",
		"github.com/mattn/go-colorable", "github.com/mattn/go-isatty", "github.com/modern-go/concurrent", "github.com/modern-go/reflect2",
		"github.com/munnerz/goautoneg", "github.com/pandatix/go-abnf", "github.com/pires/go-proxyproto", "github.com/prometheus/client_golang",
		"github.com/prometheus/client_model", "github.com/prometheus/common", "github.com/prometheus/procfs", "github.com/puzpuzpuz/xsync/v4",
		"github.com/rs/zerolog", "github.com/twmb/murmur3", "go.yaml.in/yaml/v3", "golang.org/x/sync", "golang.org/x/sys", "google.golang.org/protobuf",
	}, slices.Compact(modules))
}
