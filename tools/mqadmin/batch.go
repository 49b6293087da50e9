// SPDX-License-Identifier: Apache-2.0

// batch.go: creates topics and consumer groups from a file: updateTopicList, updateSubGroupList. Java:
// UpdateTopicListSubCommand, UpdateSubGroupListSubCommand. Codes: 18, 106, 225.
// Deviation: with -c, Java also prints the help, as if the command had failed.

package mqadmin

import (
	"errors"
	"os"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func updateTopicListCommand() *command {
	return &command{
		name: "updateTopicList", class: "UpdateTopicListSubCommand", text: "create or update topic in batch", run: updateTopicList,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: "create topic to which broker"},
			{short: "c", long: "clusterName", arg: true, required: true, group: "where", text: "create topic to which cluster"},
			{short: "f", long: "filename", arg: true, required: true, text: "Path to a file with list of org.apache.rocketmq.common.TopicConfig in json format"},
		},
	}
}

func updateTopicList(s *session, o parsedOptions) error {
	var list protocol.CreateTopicList
	if err := s.readList(o.text("f"), &list.TopicConfigList); err != nil {
		return err
	}
	return s.submit(o, protocol.UpdateAndCreateTopicList, list, "topic config", "topic config")
}

func updateSubGroupListCommand() *command {
	return &command{
		name: "updateSubGroupList", class: "UpdateSubGroupListSubCommand", text: "Update or create subscription group in batch", run: updateSubGroupList,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: "create groups to which broker"},
			{short: "c", long: "clusterName", arg: true, required: true, group: "where", text: "create groups to which cluster"},
			{short: "f", long: "filename", arg: true, required: true, text: "Path to a file with a list of org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig in json format"},
		},
	}
}

func updateSubGroupList(s *session, o parsedOptions) error {
	var list protocol.GroupConfigList
	if err := s.readList(o.text("f"), &list.GroupConfigList); err != nil {
		return err
	}
	return s.submit(o, protocol.UpdateAndCreateSubscriptionGroupList, list, "group config", "subscription group config")
}

// readList decodes a JSON list from a file.
func (s *session) readList(file string, list any) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return s.abort("the file path " + file + " does not exists\n")
	}
	if err == nil {
		err = fastjson.Unmarshal(text, list)
	}
	if err != nil {
		return adminclient.JavaError("IllegalArgumentException", "%s cannot be read: %v", file, err)
	}
	return nil
}

// submit sends a list of topics or groups to the Broker of -b or the masters of -c. atBroker and inCluster are the
// words for the list in Java's success line in these two cases.
func (s *session) submit(o parsedOptions, code int32, list any, atBroker, inCluster string) error {
	body, err := fastjson.Marshal(list)
	if err != nil {
		return err
	}
	brokers, what := []string{o.text("b")}, atBroker
	if !o.has("b") {
		what = inCluster
		if brokers, err = s.mastersForChange(o.text("c")); err != nil {
			return err
		}
	}
	if err := s.eachBroker(brokers, func(addr string) error {
		req := adminclient.Request(code, protocol.Empty{})
		req.Body = body
		resp, err := s.CallServer(addr, req)
		if err != nil {
			return err
		}
		if resp.Remark != "" && resp.Remark != unsetRemark {
			s.warn(errors.New(resp.Remark))
		}
		s.printf("submit batch of %s to %s success, please check the result later.\n", what, addr)
		return nil
	}); err != nil {
		return err
	}
	return s.report(changedBrokers{brokers})
}
