// SPDX-License-Identifier: Apache-2.0

// config.go: reads and updates the configuration of Brokers and NameServers. Java: UpdateBrokerConfigSubCommand,
// GetBrokerConfigCommand, GetNamesrvConfigCommand, UpdateNamesrvConfigCommand. Codes: 25, 26, 106, 318, 319.

package mqadmin

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func updateBrokerConfigCommand() *command {
	return &command{
		name: "updateBrokerConfig", class: "UpdateBrokerConfigSubCommand", text: "Update broker's config.", run: updateBrokerConfig,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "update which broker"},
			{short: "c", long: "clusterName", arg: true, text: "update which cluster"},
			{short: "a", long: "updateAllBroker", arg: true, text: "update all brokers include slave"},
			{short: "k", long: "key", arg: true, required: true, text: "config key"},
			{short: "v", long: "value", arg: true, required: true, text: "config value"},
		},
	}
}

func updateBrokerConfig(s *session, o parsedOptions) error {
	change := compat.AppendProperty(nil, o.text("k"), o.text("v"))
	var done changedBrokers
	update := func(addr string) error {
		req := adminclient.Request(protocol.UpdateBrokerConfig, protocol.Empty{})
		req.Body = change
		resp, err := s.CallBroker(addr, req)
		if err == nil {
			s.printf("update broker config success, %s\n", addr)
			s.warnNotSaved(addr, resp)
			done.Brokers = append(done.Brokers, addr)
		}
		return err
	}
	if o.has("b") {
		if err := update(o.text("b")); err != nil {
			return err
		}
		return s.report(done)
	}
	if !o.has("c") {
		return s.abortWithHelp(updateBrokerConfigCommand())
	}
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	s.warnDownGroups(info, o.text("c"))
	list := s.mastersIn
	if o.has("a") {
		list = s.membersIn
	}
	brokers, err := list(info, o.text("c"))
	if err != nil {
		return err
	}
	for _, addr := range brokers {
		if err := update(addr); err != nil {
			s.fail(err)
		}
	}
	return s.report(done)
}

// changedBrokers is the JSON result of a command that applies a change to several Brokers.
type changedBrokers struct {
	Brokers []string `json:"brokers"` // addresses of the Brokers on which the change succeeded
}

// members returns the addresses of a cluster's masters and slaves, sorted. An unknown cluster ends the command.
func (s *session) members(cluster string) ([]string, error) {
	info, err := s.Clusters()
	if err != nil {
		return nil, err
	}
	return s.membersIn(info, cluster)
}

func (s *session) membersIn(info *protocol.ClusterInfo, cluster string) ([]string, error) {
	var found []string
	for _, name := range info.ClusterAddrTable[cluster] {
		found = slices.AppendSeq(found, maps.Values(info.BrokerAddrTable[name].BrokerAddrs))
	}
	if len(found) == 0 {
		return nil, s.abort(unknownCluster)
	}
	slices.Sort(found)
	return found, nil
}

func getBrokerConfigCommand() *command {
	return &command{
		name: "getBrokerConfig", class: "GetBrokerConfigCommand", text: "Get broker config by cluster or special broker.", run: getBrokerConfig,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: "get which broker"},
			{short: "c", long: "clusterName", arg: true, required: true, group: "where", text: "get which cluster"},
		},
	}
}

// serverConfig is one server's configuration.
type serverConfig struct {
	Addr   string            `json:"addr"`
	Master string            `json:"master,omitempty"` // the address of this Broker's master, if it is a slave
	Config map[string]string `json:"config"`
}

func getBrokerConfig(s *session, o parsedOptions) error {
	if o.has("b") {
		addr := o.text("b")
		s.printf("============%s============\n", addr)
		found, err := s.brokerConfig(addr)
		if err != nil {
			return err
		}
		return s.report([]serverConfig{found})
	}
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	names, known := info.ClusterAddrTable[o.text("c")]
	if !known {
		return s.abort(unknownCluster)
	}
	var all []serverConfig
	for _, name := range slices.Sorted(slices.Values(names)) {
		addrs := info.BrokerAddrTable[name].BrokerAddrs
		master := cmp.Or(addrs[adminclient.MasterID], "NO_MASTER")
		s.printf("============Master: %s============\n", master)
		for _, id := range slices.Sorted(maps.Keys(addrs)) {
			if id != adminclient.MasterID {
				s.printf("============My Master: %s=====Slave: %s============\n", master, addrs[id])
			}
			found, err := s.brokerConfig(addrs[id])
			if err != nil {
				return err
			}
			if id != adminclient.MasterID {
				found.Master = addrs[adminclient.MasterID]
			}
			all = append(all, found)
		}
	}
	return s.report(all)
}

func (s *session) brokerConfig(addr string) (serverConfig, error) {
	resp, err := s.CallBroker(addr, adminclient.Request(protocol.GetBrokerConfig, protocol.Empty{}))
	if err != nil {
		return serverConfig{}, err
	}
	found, err := s.showConfig(addr, resp)
	s.printf("\n")
	return found, err
}

// showConfig prints the configuration in a response, in the server's order.
func (s *session) showConfig(addr string, resp *protocol.Command) (serverConfig, error) {
	settings, err := compat.ParseProperties(resp.Body)
	if err != nil {
		return serverConfig{}, adminclient.JavaError("IllegalArgumentException", "the configuration of %s cannot be read: %v", addr, err)
	}
	found := serverConfig{Addr: addr, Config: map[string]string{}}
	for _, p := range settings {
		s.printf("%-50s=  %s\n", p.Key, p.Value)
		found.Config[p.Key] = p.Value
	}
	return found, nil
}

func getNamesrvConfigCommand() *command {
	return &command{name: "getNamesrvConfig", class: "GetNamesrvConfigCommand", text: "Get configs of name server.", run: getNamesrvConfig}
}

func getNamesrvConfig(s *session, _ parsedOptions) error {
	responses := make([]*protocol.Command, len(s.Names))
	var err error
	for i, addr := range s.Names { // query all NameServers before printing any
		if responses[i], err = s.CallServer(addr, adminclient.Request(protocol.GetNamesrvConfig, protocol.Empty{})); err != nil {
			return err
		}
	}
	if len(responses) == 0 {
		return adminclient.ErrNoNames()
	}
	var all []serverConfig
	for i, addr := range s.Names {
		s.printf("============%s============\n", addr)
		found, err := s.showConfig(addr, responses[i])
		if err != nil {
			return err
		}
		all = append(all, found)
	}
	return s.report(all)
}

func updateNamesrvConfigCommand() *command {
	return &command{
		name: "updateNamesrvConfig", class: "UpdateNamesrvConfigCommand", text: "Update configs of name server.", run: updateNamesrvConfig,
		options: []option{
			{short: "k", long: "key", arg: true, required: true, text: "config key"},
			{short: "v", long: "value", arg: true, required: true, text: "config value"},
		},
	}
}

func updateNamesrvConfig(s *session, o parsedOptions) error {
	change := adminclient.Request(protocol.UpdateNamesrvConfig, protocol.Empty{})
	change.Body = compat.AppendProperty(nil, o.text("k"), o.text("v"))
	var failed error
	if len(s.Names) == 0 {
		failed = s.CallAllNameServers(change) // reports the missing address
	}
	for _, addr := range s.Names {
		resp, err := s.CallServer(addr, change)
		if failed = errors.Join(failed, err); err == nil {
			s.warnNotSaved(addr, resp)
		}
	}
	if failed != nil {
		return failed
	}
	servers := ""
	if o.has("n") {
		servers = "[" + strings.Join(s.Names, ", ") + "]"
	}
	s.printf("update name server config success!%s\n%s : %s\n", servers, o.text("k"), o.text("v"))
	return s.report(changedNameServers{s.Names})
}

// changedNameServers is the JSON result of a command that applies a change to all NameServers.
type changedNameServers struct {
	NameServers []string `json:"nameServers"`
}

// warnNotSaved prints the remark of a successful update, which says that a restart will undo it.
func (s *session) warnNotSaved(addr string, resp *protocol.Command) {
	if resp.Remark != "" && resp.Remark != rpc.UnsetRemark {
		s.warn(errors.New("warning: " + addr + ": " + resp.Remark))
	}
}
