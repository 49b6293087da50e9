// SPDX-License-Identifier: Apache-2.0

// clean.go: makes Brokers delete expired or unused data: cleanExpiredCQ, deleteExpiredCommitLog, cleanUnusedTopic.
// Java: CleanExpiredCQSubCommand, DeleteExpiredCommitLogSubCommand, CleanUnusedTopicCommand. Codes: 106, 306, 316, 329.

package mqadmin

import (
	"errors"
	"maps"
	"slices"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func cleanExpiredCQCommand() *command {
	return &command{
		name: "cleanExpiredCQ", class: "CleanExpiredCQSubCommand", text: "Clean expired ConsumeQueue on broker.",
		run: func(s *session, o parsedOptions) error { return s.clean(o, protocol.CleanExpiredConsumeQueue) },
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "Broker address"},
			{short: "c", long: "cluster", arg: true, text: "clustername"},
		},
	}
}

func deleteExpiredCommitLogCommand() *command {
	return &command{
		name: "deleteExpiredCommitLog", class: "DeleteExpiredCommitLogSubCommand", failureText: " command execute failed.", text: "Delete expired CommitLog files.",
		run: func(s *session, o parsedOptions) error { return s.clean(o, protocol.DeleteExpiredCommitLog) },
		options: []option{
			{short: "n", long: "namesrvAddr", arg: true, text: "Name server address"},
			{short: "b", long: "brokerAddr", arg: true, text: "Broker address"},
			{short: "c", long: "cluster", arg: true, text: "clustername"},
		},
	}
}

func cleanUnusedTopicCommand() *command {
	return &command{
		name: "cleanUnusedTopic", class: "CleanUnusedTopicCommand", text: "Clean unused topic on broker.",
		run: func(s *session, o parsedOptions) error { return s.clean(o, protocol.CleanUnusedTopic) },
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "Broker address"},
			{short: "c", long: "cluster", arg: true, text: "cluster name"},
		},
	}
}

// clean sends a cleanup request to the Broker of -b, to all Brokers of -c, or to all Brokers of all clusters.
func (s *session) clean(o parsedOptions, code int32) error {
	brokers := []string{o.text("b")}
	if !o.has("b") {
		info, err := s.Clusters()
		if err != nil {
			return err
		}
		brokers = nil
		for _, cluster := range slices.Sorted(maps.Keys(info.ClusterAddrTable)) {
			if o.text("c") != "" && o.text("c") != cluster {
				continue
			}
			s.warnDownGroups(info, cluster)
			for _, name := range slices.Sorted(slices.Values(info.ClusterAddrTable[cluster])) {
				brokers = slices.AppendSeq(brokers, maps.Values(info.BrokerAddrTable[name].BrokerAddrs))
			}
		}
	}
	if err := s.eachBroker(brokers, func(addr string) error {
		_, err := s.CallServer(addr, adminclient.Request(code, protocol.Empty{}))
		return err
	}); err != nil {
		return err
	}
	if len(brokers) == 0 {
		s.abortReason = "There is no such cluster."
		s.printf("false")
		s.fail(errors.New(s.abortReason))
		return nil
	}
	s.printf("success")
	return s.report(changedBrokers{brokers})
}
