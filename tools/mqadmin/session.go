// SPDX-License-Identifier: Apache-2.0

// session.go: the state of a running command, and helpers for output and cluster lookup. Java: CommandUtil.

package mqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
)

const unknownCluster = "[error] Make sure the specified clusterName exists or the name server connected to is correct."

// session is the state of one running command.
type session struct {
	adminclient.Admin
	setup           Setup
	client          *remoting.Client
	reportedMissing map[string]bool // errors that reportMissing has already printed
	rand            *rand.Rand
	started         time.Time
	maxTime         time.Duration // the command's time limit, from --max-seconds
	out             io.Writer
	err             io.Writer
	outcome

	remedySuggested bool
}

func (s *session) printf(format string, args ...any) {
	_, _ = fmt.Fprint(s.out, escapedf(format, args...)) // a write error cannot be reported anywhere
}

// warn prints an error without failing the command. Use fail if the error makes the result incomplete.
func (s *session) warn(err error) {
	if text := err.Error(); adminclient.ReasonOf(err) == text {
		s.printError(escape(text))
	} else { // Java exception texts have several lines
		s.printError(escapeLines(text))
	}
	s.suggestRemedy(err)
}

func (s *session) printError(text string) {
	_, _ = fmt.Fprintln(s.err, text) // a write error cannot be reported anywhere
}

// fail prints an error and marks the command as failed for --strict. The command continues with the next server.
func (s *session) fail(err error) {
	s.warn(err)
	s.failed = true
}

// reportMissing reports, once for each error, that an unreachable Broker's statistics are missing from a table; Java
// omits them silently. Error responses, such as "consumer not online", are not reported.
func (s *session) reportMissing(err error) {
	if err == nil || adminclient.CodeOf(err) >= 0 || s.reportedMissing[err.Error()] {
		return
	}
	s.reportedMissing[err.Error()] = true
	s.fail(fmt.Errorf("%s, so some statistics are missing or 0", adminclient.ReasonOf(err)))
}

// errAborted ends a command that has already printed why it does nothing.
var errAborted = errors.New("aborted")

// abort prints why the command does nothing, for cases in which Java prints a line instead of throwing an exception.
func (s *session) abort(text string) error {
	s.printf("%s", text)
	s.failed, s.abortReason = true, strings.TrimSpace(strings.TrimPrefix(text, "[error] "))
	return errAborted
}

// abortWithHelp prints a command's help, as Java does when neither -b nor -c is given.
func (s *session) abortWithHelp(c *command) error {
	s.printf("%s", c.help())
	s.failed, s.abortReason = true, "Give a broker with -b or a cluster with -c."
	return errAborted
}

// masters returns the master addresses of a cluster, sorted. A cluster that is unknown or has no master ends the command.
func (s *session) masters(cluster string) ([]string, error) {
	info, err := s.Clusters()
	if err != nil {
		return nil, err
	}
	return s.mastersIn(info, cluster)
}

func (s *session) mastersIn(info *protocol.ClusterInfo, cluster string) ([]string, error) {
	names, known := info.ClusterAddrTable[cluster]
	if !known {
		return nil, s.abort(unknownCluster)
	}
	found := map[string]struct{}{}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if addr, ok := info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]; ok {
			found[addr] = struct{}{}
		} else {
			s.fail(fmt.Errorf("%s has no master now, so it is skipped", name))
		}
	}
	if len(found) == 0 {
		return nil, s.abort("[error] The cluster " + cluster + " has no master now.")
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// mastersForDeletion is masters for a command that deletes something. It also fails the command for each replica group
// that is down or that a restarted NameServer does not list yet, because that group would bring the topic or consumer group back.
func (s *session) mastersForDeletion(cluster string) ([]string, error) {
	info, err := s.Clusters()
	if err != nil {
		return nil, err
	}
	masters, err := s.mastersIn(info, cluster)
	if err != nil {
		return nil, err
	}
	return masters, s.eachDownGroup(info, cluster, s.fail)
}

// mastersForChange is masters for a command that creates or updates something.
func (s *session) mastersForChange(cluster string) ([]string, error) {
	info, err := s.Clusters()
	if err != nil {
		return nil, err
	}
	s.warnDownGroups(info, cluster)
	return s.mastersIn(info, cluster)
}

// warnDownGroups warns that a change misses the replica groups that are down. It does not fail the command: with --strict,
// a group that was removed but never decommissioned would fail every deployment script.
func (s *session) warnDownGroups(info *protocol.ClusterInfo, cluster string) {
	_ = s.eachDownGroup(info, cluster, s.warn) // a NameServer has just responded
}

const decommissionHint = "if it was removed for good, decommission it with doctor --dismiss ID, where ID is its broker-unavailable finding in doctor"

// eachDownGroup reports each replica group of a cluster that the NameServers know, but do not list.
func (s *session) eachDownGroup(info *protocol.ClusterInfo, cluster string, report func(error)) error {
	known, err := doctor.KnownGroups(s.Admin, cluster)
	for _, name := range known {
		if !slices.Contains(info.ClusterAddrTable[cluster], name) {
			report(fmt.Errorf("%s is down, so it is skipped; repeat the command when it is back or, %s", name, decommissionHint))
		}
	}
	return err
}

// groupOfRetryTopic returns the consumer group in a retry topic's name. POP retry topics also contain "+topic".
func groupOfRetryTopic(topic string) string {
	group, _, _ := strings.Cut(strings.TrimPrefix(topic, message.RetryPrefix), "+")
	return group
}

// truncate shortens text to n characters, as Java's tables do.
func truncate(text string, n int) string {
	if r := []rune(text); len(r) > n {
		return string(r[:n])
	}
	return text
}

// parseInt32 parses a 32-bit integer and fails with Java's NumberFormatException text.
func parseInt32(text string) (int32, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return 0, adminclient.JavaError("NumberFormatException", "For input string: \"%s\"", text)
	}
	return int32(n), nil
}

// javaMap formats a map like Java's Map.toString, sorted by key.
func javaMap[K cmp.Ordered](m map[K]string) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprint(key)+"="+m[key])
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// clusterOf returns the first cluster that contains a Broker name.
func clusterOf(info *protocol.ClusterInfo, broker string) string {
	for _, cluster := range slices.Sorted(maps.Keys(info.ClusterAddrTable)) {
		if slices.Contains(info.ClusterAddrTable[cluster], broker) {
			return cluster
		}
	}
	return ""
}

// formatTime formats Unix milliseconds in the local time zone.
func formatTime(ms int64, layout string) string { return time.UnixMilli(ms).Format(layout) }
