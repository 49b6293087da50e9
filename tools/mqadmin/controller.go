// SPDX-License-Identifier: Apache-2.0

// controller.go: commands that only a controller serves: getControllerConfig, updateControllerConfig,
// cleanBrokerMetadata. Java: the SubCommand classes of the same names, CleanControllerBrokerMetaSubCommand. Codes: 1005,
// 1009, 1010, 1011.

package mqadmin

import (
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

var controllersOption = option{short: "a", long: "controllerAddress", arg: true, required: true, text: "Controller address list, eg: 192.168.0.1:9878;192.168.0.2:9878"}

// controllerAddrs returns the addresses of -a.
func controllerAddrs(o parsedOptions) ([]string, error) {
	addrs := strings.FieldsFunc(o.text("a"), func(r rune) bool { return r == ';' || r == ' ' })
	if len(addrs) == 0 {
		return nil, adminclient.JavaError("IllegalArgumentException", "-a has no controller address")
	}
	return addrs, nil
}

func getControllerConfigCommand() *command {
	return &command{
		name: "getControllerConfig", class: "GetControllerConfigSubCommand", text: "Get controller config.", run: getControllerConfig,
		options: []option{controllersOption},
	}
}

func getControllerConfig(s *session, o parsedOptions) error {
	addrs, err := controllerAddrs(o)
	if err != nil {
		return err
	}
	var all []serverConfig
	for _, addr := range addrs {
		resp, err := s.callUnnamed(addr, adminclient.Request(protocol.GetControllerConfig, protocol.Empty{}))
		if err != nil {
			return err
		}
		s.printf("============%s============\n", addr)
		found, err := s.showConfig(addr, resp)
		if err != nil {
			return err
		}
		all = append(all, found)
	}
	return s.report(all)
}

func updateControllerConfigCommand() *command {
	return &command{
		name: "updateControllerConfig", class: "UpdateControllerConfigSubCommand", text: "Update controller config.", run: updateControllerConfig,
		options: []option{
			controllersOption,
			{short: "k", long: "key", arg: true, required: true, text: "config key"},
			{short: "v", long: "value", arg: true, required: true, text: "config value"},
		},
	}
}

// changedControllers is the JSON result of updateControllerConfig.
type changedControllers struct {
	Controllers []string `json:"controllers"`
}

func updateControllerConfig(s *session, o parsedOptions) error {
	addrs, err := controllerAddrs(o)
	if err != nil {
		return err
	}
	for _, addr := range addrs {
		change := adminclient.Request(protocol.UpdateControllerConfig, protocol.Empty{})
		change.Body = compat.AppendProperty(nil, o.text("k"), o.text("v"))
		resp, err := s.callUnnamed(addr, change)
		if err != nil {
			return err
		}
		s.warnNotSaved(addr, resp)
	}
	s.printf("update controller config success![%s]\n%s : %s\n", strings.Join(addrs, ", "), o.text("k"), o.text("v"))
	return s.report(changedControllers{addrs})
}

func cleanBrokerMetadataCommand() *command {
	return &command{
		name: "cleanBrokerMetadata", class: "CleanControllerBrokerMetaSubCommand", text: "Clean metadata of broker on controller.", run: cleanBrokerMetadata,
		options: []option{
			{short: "a", long: "controllerAddress", arg: true, required: true, text: "The address of controller"},
			{short: "b", long: "brokerControllerIdsToClean", arg: true,
				text: "The brokerController id list which requires to clean metadata. eg: 1;2;3, means that clean broker-1, broker-2 and broker-3"},
			{short: "bn", long: "brokerName", arg: true, required: true, text: "The broker name of the replicas that require to be manipulated"},
			{short: "c", long: "clusterName", arg: true, text: "The clusterName of broker"},
			{short: "l", long: "cleanLivingBroker", text: "Whether clean up living brokers,default value is false"},
		},
	}
}

// cleanedBrokers is the JSON result of cleanBrokerMetadata.
type cleanedBrokers struct {
	BrokerName string `json:"brokerName"`
	BrokerIDs  string `json:"brokerIds,omitempty"` // empty: all Brokers of the replica group
}

func cleanBrokerMetadata(s *session, o parsedOptions) error {
	h := protocol.CleanBrokerDataHeader{ClusterName: o.text("c"), BrokerName: o.text("bn"), BrokerIDs: o.text("b"), CleanLivingBroker: o.has("l")}
	if !h.CleanLivingBroker && h.ClusterName == "" {
		return adminclient.JavaError("IllegalArgumentException", "cleanLivingBroker option is false, clusterName option can not be empty.")
	}
	if _, err := s.callLeader(o, adminclient.Request(protocol.CleanBrokerData, h)); err != nil {
		return err
	}
	s.printf("clear broker %s metadata from controller success! \n", h.BrokerName)
	return s.report(cleanedBrokers{h.BrokerName, h.BrokerIDs})
}
