// SPDX-License-Identifier: Apache-2.0

package stored

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// setup is the topology of the Brokers in an archive.
type setup struct {
	brokers int
	voters  string // electionVoters; if empty, Broker 1 is the fixed master

	// regions makes two clusters: Broker 1 with NameServer 0, and Broker 2 with NameServer targetNameServer.
	regions bool
	// extra holds additional configuration keys, by server id.
	extra map[int]map[string]string
}

const targetNameServer = 3

func (s setup) isNameServer(id int) bool { return id == 0 || s.regions && id == targetNameServer }

// setups is keyed by the prefix of the archives' file names.
var setups = map[string]setup{
	"alone":   {brokers: 1},
	"pair":    {brokers: 2},
	"elected": {brokers: 3, voters: "1@127.0.77.11:17913;2@127.0.77.12:17913;3@127.0.77.13:17913"},
	"voted":   {brokers: 2, voters: "1@127.0.77.11:17913;2@127.0.77.12:17913;0@127.0.77.10:17913"}, // 0 is the NameServer
}

const electionPort = "17913"

// host returns the address of a Broker, or of the NameServer for id 0. It is the same when an archive is written and
// when it is read.
func host(id int) string { return fmt.Sprintf("127.0.77.%d", 10+id) }

func serverAddr(id int) string { return host(id) + ":17911" }

// store returns a Broker's store directory within an unpacked archive.
func (s setup) store(dir string, id int) string {
	if s.brokers == 1 {
		return dir
	}
	return filepath.Join(dir, strconv.Itoa(id))
}

// lines returns the configuration of a Broker, or of the NameServer for id 0.
func (s setup) lines(dir string, id int) map[string]string {
	lines := map[string]string{"bindAddress": host(id), "listenPort": "17911"}
	if id > 0 || strings.Contains(s.voters, "0@") {
		lines["electionVoters"] = s.voters
	}
	if s.isNameServer(id) {
		lines["kvConfigPath"] = filepath.Join(dir, map[int]string{0: "names", targetNameServer: "target-names"}[id], "kvConfig.json")
		maps.Copy(lines, s.extra[id])
		return lines
	}
	maps.Copy(lines, keys)
	store := s.store(dir, id)
	maps.Copy(lines, map[string]string{
		"storePathRootDir": store, "storePathCommitLog": filepath.Join(store, "commitlog"), "brokerIP1": host(id), "brokerIP2": host(id),
		"brokerName": "broker-a", "brokerId": "0", "metricsPromExporterHost": host(id),
		"osPageCacheBusyTimeOutMills": "3600000", // the test's clock may jump during an append
	})
	if s.brokers > 1 {
		lines["namesrvAddr"] = serverAddr(0)
		lines["enableConsumeQueueExt"] = "false" // the default, with which startup relies on the saved queue list
	}
	switch {
	case s.voters != "":
		lines["brokerId"] = strconv.Itoa(id)
	case id > 1 && s.regions:
		lines["namesrvAddr"] = serverAddr(targetNameServer)
	case id > 1:
		lines["brokerId"], lines["brokerRole"], lines["slaveReadEnable"] = strconv.Itoa(id-1), "SLAVE", "true"
	}
	maps.Copy(lines, s.extra[id])
	return lines
}

// set changes keys for a server's next start. It copies extra, which parallel tests share.
func (s *setup) set(id int, keys map[string]string) {
	extra, merged := map[int]map[string]string{}, map[string]string{}
	maps.Copy(extra, s.extra)
	maps.Copy(merged, s.extra[id])
	maps.Copy(merged, keys)
	extra[id] = merged
	s.extra = extra
}

// configure writes a configuration file.
func (s setup) configure(t *testing.T, dir string, id int) (file string) {
	t.Helper()
	lines := s.lines(dir, id)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		text.WriteString(key + "=" + lines[key] + "\n")
	}
	file = filepath.Join(t.TempDir(), "server.conf")
	require.NoError(t, os.WriteFile(file, []byte(text.String()), 0o644))
	return file
}
