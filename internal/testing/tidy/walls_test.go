// SPDX-License-Identifier: Apache-2.0

package tidy

import (
	"slices"
	"strings"
	"testing"
)

// ours lists, for each folder, which of our own folders its non-test code may
// import. A folder not listed is covered by its longest listed prefix.
var ours = map[string][]string{
	"compat":           {},
	"compat/fastjson":  {"compat"},
	"protocol":         {"compat"},
	"protocol/message": {"compat"},
	"once":             {},
	"vfs":              {"compat"},
	"table":            {"compat", "protocol", "vfs"},
	"store": {
		"compat", "protocol/message", "store/archive", "store/coldread", "internal/base/dirlock", "store/layout", "vfs",
		"store/layout",
	},
	"otlp":           {"web"},
	"certs":          {},
	"remoting":       {"compat", "protocol", "certs"},
	"web":            {"access", "remoting", "certs"},
	"access":         {"internal/auth/plain", "compat", "protocol", "remoting", "vfs", "table"},
	"limit":          {"remoting", "protocol/message"},
	"link":           {"remoting", "certs"},
	"proxy":          {"access", "compat", "protocol", "remoting", "certs", "internal/filter", "proxy/internal", "web"},
	"proxy/internal": {"access", "compat", "protocol", "remoting", "certs"},
	"broker": {
		"access", "compat", "protocol", "remoting", "certs", "store", "vfs", "table", "web", "limit", "link", "broker",
		"store/archive", "store/restore", "store/layout",
	},
	"store/metadata":     {"compat", "protocol", "remoting", "store", "vfs", "table"},
	"broker/internal/clients":  {"compat", "protocol", "remoting", "store"},
	"broker/internal/groupcommit":  {"compat", "protocol", "remoting", "store"},
	"broker/internal/longpoll": {"compat", "protocol", "remoting", "store"},
	"internal/filter":   {"compat", "protocol", "remoting", "store"},
	"broker/internal/delay":    {"compat", "protocol", "remoting", "store", "vfs"},
	"broker/internal/dedup":   {"protocol", "store"},
	"broker/internal/stats":    {"compat", "protocol", "remoting", "store"},
	"internal/raft/election": {"compat", "protocol", "vfs", "internal/raft/election", "internal/raft/raftnode"},
	"namesrv":         {"compat", "protocol", "remoting", "certs", "vfs", "table", "web", "access", "link"},
	"tools/adminclient":       {"compat", "protocol", "certs"},
	"admin": {
		"admin", "internal/filter", "internal/auth/plain", "compat", "protocol", "remoting", "certs", "tools/adminclient", "internal/model/routestate",
		"tools/resources", "tools/messagetrack",
	},
	"route": {"compat", "protocol", "remoting", "certs", "conf", "internal/model/routestate"},
	"console": {
		"access", "tools/adminclient", "tools/doctor", "tools/i18n", "certs", "compat", "protocol", "remoting", "web",
		"internal/auth", "tools/messagetrack", "tools/adminclient",
	},
	"conf": {"conf", "compat"},
	"cmd/rocketd": {
		"compat", "protocol", "remoting", "certs", "store", "vfs", "web", "access", "link", "broker", "namesrv", "admin", "console",
		"proxy", "otlp", "route", "conf", "internal",
	},
	"rmqtest": {
		"access", "compat", "protocol", "remoting", "store", "vfs", "broker", "namesrv", "conf/javakeys", "rmqtest/internal/testparts",
	},
	"rmqtest/grpctest":           {"proxy", "rmqtest", "rmqtest/internal/testparts"},
	"rmqtest/internal/testparts": {"broker"},
	"cmd/mqtools":                {"cmd/mqtools", "compat", "protocol", "remoting", "certs", "internal"},
	"internal/base/settings":     {"compat"},
	"tools/adminclient":    {"remoting"},
	"internal/model/rpc":         {"protocol", "compat"},
	"broker/internal": {
		"access", "compat", "protocol", "remoting", "certs", "store", "vfs", "table", "limit", "link", "broker",
		"internal/auth",
	},
	"broker/internal/clients":   {"compat", "protocol", "remoting", "store/metadata", "broker/internal/clients", "store/archive"},
	"internal/model/publish":        {"compat", "protocol"},
	"internal/model/diagnostics":    {"protocol"},
	"internal/model/failure":        {"protocol"},
	"internal/model/queuemap":       {"compat"},
	"internal/auth":    {"protocol", "remoting"},
	"internal/clientrelay":  {"protocol", "remoting"},
	"internal/auth/acl":            {"protocol"},
	"internal/model/attribute":      {"protocol"},
	"tools/resources":      {"tools/adminclient", "compat", "protocol", "internal/model/routestate"},
	"tools/messagetrack":           {"tools/adminclient", "tools/doctor", "tools/i18n", "internal/filter", "compat", "protocol", "remoting"},
	"internal/raft/raftnode":     {"compat", "protocol", "vfs"},
	"namesrv/controller":   {"access", "certs", "compat", "link", "namesrv", "protocol", "remoting", "vfs", "web", "internal/raft/raftnode"},
	"internal/testing/sim":          {"compat", "protocol", "remoting", "store", "vfs", "link", "broker", "namesrv", "proxy", "route", "admin", "internal"},
	"internal/testing/testkit":      {"internal", "remoting/remotingtest"},
	"internal/testing/tidy":         {"compat", "internal"},
	"store/layout":     {"protocol/message", "vfs"},
	"store/rocksdb/convert":      {"access", "store/metadata", "compat", "protocol", "store", "table", "vfs", "internal"},
	"store/archive":      {"compat", "protocol/message", "vfs"},
	"store/restore":      {"store/metadata", "compat", "protocol", "store", "table", "vfs", "store/archive", "store/layout"},
	"store/layout":  {"vfs"},
	"store/archive/zstd": {"store/archive"},
	"store/archive/s3":   {"store/archive"},
	"tools/adminclient":          {"tools/adminclient", "protocol/message"},
	"internal/testing/faultydisk":   {"vfs"},
	"tools/migrate":    {"broker", "certs", "compat", "protocol/message", "store", "vfs"},
	"store/coldread":     {},
	"internal/base/dirlock":      {"vfs"},
	"internal/base/vfs/overlay":      {"vfs"},
	"store/rocksdb":      {"compat", "vfs", "store/rocksdb"},
	"conformance/bench":             {"compat", "protocol", "remoting", "store", "broker", "internal", "conformance", "cmd/mqtools/bench"},
	"conformance": {
		"compat", "protocol", "remoting", "certs", "store", "vfs", "broker", "namesrv", "admin", "conf", "internal", "conformance",
		"cmd/mqtools/bench",
	},
}

// everywhere may be imported by any of our packages, within the layers of layers_test.go.
var everywhere = []string{"internal/base", "internal/model", "store/rocksdb/pending", "internal/clientrelay"}

// libraries that only the named folders may import.
var libraries = map[string][]string{
	"github.com/spf13/viper":               {"conf"},
	"github.com/json-iterator/go":          {"compat/fastjson", "protocol"},
	"github.com/apache/rocketmq-client-go": {"conformance", "cmd/mqtools"},
	"github.com/spf13/cobra":               {"cmd", "admin"},
	"github.com/hashicorp":                 {"internal/raft/election/vote", "internal/raft/raftnode", "namesrv/controller", "internal/testing/sim/cluster"},
	"github.com/minio":                     {"store/archive/s3"},
	"go.etcd.io/bbolt":                     {"internal/raft/raftnode"},
	"go.opentelemetry.io":                  {"otlp"},
	"os/exec":                              {"conformance", "internal/testing/testkit", "internal/testing/sim"},
}

func TestImportWalls(t *testing.T) {
	for _, f := range sources(t) {
		for _, path := range f.imports() {
			if own, ok := strings.CutPrefix(path, "rocketd/"); ok && !f.test && !mayImport(f.dir, own) {
				t.Errorf("%s imports rocketd/%s, which its folder may not", f.path, own)
			}
			for library, folders := range libraries {
				if (path == library || strings.HasPrefix(path, library+"/")) && !f.test && !under(f.dir, folders...) {
					t.Errorf("%s imports %s, which only %v may", f.path, path, folders)
				}
			}
		}
		if !strings.HasPrefix(f.path, "protocol/frame_json") && f.dir == "protocol" && !f.test && imports(f, "github.com/json-iterator/go") {
			t.Errorf("%s imports json-iterator, which only protocol/frame_json*.go may", f.path)
		}
	}
}

func mayImport(dir, own string) bool {
	if under(own, everywhere...) {
		return true
	}
	for rule := dir; ; {
		if allowed, ok := ours[rule]; ok {
			return own == dir || under(own, allowed...) || (under(own, rule) && rule == "conformance")
		}
		cut := strings.LastIndex(rule, "/")
		if cut < 0 {
			return false
		}
		rule = rule[:cut]
	}
}

func imports(f goFile, library string) bool {
	for _, path := range f.imports() {
		if path == library {
			return true
		}
	}
	return false
}

// TestBrokerComponentsAreIndependent checks that no package below broker imports broker or a sibling. The components in
// broker/internal are one layer above the other sub-packages and may import those.
func TestBrokerComponentsAreIndependent(t *testing.T) {
	component := func(dir string) string {
		parts := strings.Split(dir, "/")
		if len(parts) > 2 && parts[1] == "internal" {
			return strings.Join(parts[:3], "/")
		}
		return strings.Join(parts[:min(2, len(parts))], "/")
	}
	for _, f := range sources(t) {
		if f.test || !strings.HasPrefix(f.dir, "broker/") {
			continue
		}
		for _, path := range f.imports() {
			dir := strings.TrimPrefix(path, "rocketd/")
			lowerLayer := under(f.dir, "broker/internal") && dir != "broker" && !under(dir, "broker/internal")
			if under(dir, "broker") && component(dir) != component(f.dir) && !lowerLayer {
				t.Errorf("%s imports %s: declare an interface for what the component needs", f.path, path)
			}
		}
	}
}

// TestReplicationImportsNoFeature checks that features reach replication only through replication.Feature.
func TestReplicationImportsNoFeature(t *testing.T) {
	allowed := []string{"broker/internal/groupcommit", "internal/raft/election", "broker/internal/ha", "store/metadata"}
	for _, f := range sources(t) {
		if f.test || f.dir != "broker/internal/replication" {
			continue
		}
		for _, path := range f.imports() {
			if dir := strings.TrimPrefix(path, "rocketd/"); under(dir, "broker") && !slices.Contains(allowed, dir) {
				t.Errorf("%s imports %s: add what it needs to replication.Feature", f.path, path)
			}
		}
	}
}
