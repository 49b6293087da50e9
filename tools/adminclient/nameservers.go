// SPDX-License-Identifier: Apache-2.0

// nameservers.go: requests to the NameServers. Java's mqadmin queries only one. This client also warns when they
// disagree, because clients of a NameServer that lacks a Broker or topic cannot find it.

package adminclient

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/protocol"
)

// CallNameServer tries the NameServers in turn and returns the first successful response. If none succeeds, it returns
// the first error response, or else a network error. The NameServer that responded is tried first from then on, so a
// hung NameServer costs only one timeout.
func (a *Admin) CallNameServer(req *protocol.Command) (*protocol.Command, error) {
	var failed, rejection error
	rejectedBy, first := "", a.preferred
	for i := range a.Names {
		at := (first + i) % len(a.Names)
		resp, err := a.Send(a.Names[at], req)
		switch {
		case err != nil:
			failed = err
			continue
		case resp.Code == protocol.Success:
			a.preferred = at
			if rejection != nil {
				a.warnMismatch(rejectedBy, "lacks data that "+a.Names[at]+" has")
			}
			return resp, nil
		case rejection == nil:
			a.preferred = at
			rejectedBy, rejection = a.Names[at], CodedFailure(resp.Code, resp.Remark)
		}
	}
	switch {
	case rejection != nil:
		return nil, rejection
	case failed != nil:
		return nil, failed
	}
	return nil, ErrNoNames()
}

func ErrNoNames() error {
	return ClientFailure("No name server address: give -n or set NAMESRV_ADDR.")
}

// CallAllNameServers sends an update to every NameServer, continuing after failures, and returns all errors.
func (a *Admin) CallAllNameServers(req *protocol.Command) error {
	if len(a.Names) == 0 {
		_, err := a.CallNameServer(req)
		return err
	}
	var failed error
	for _, addr := range a.Names {
		_, err := a.CallServer(addr, req)
		failed = errors.Join(failed, err)
	}
	return failed
}

// warnMismatch reports that one NameServer lacks data that another has.
func (a *Admin) warnMismatch(addr, what string) {
	a.Warn(fmt.Errorf("name server %s %s: namesrvAddr of every broker must list all name servers", addr, what))
}

// nameServerResponse is the decoded response of one NameServer.
type nameServerResponse[T any] struct {
	addr string
	body *T
}

// queryAllNameServers queries every NameServer. One that fails is skipped in later calls, unless all of them failed.
func queryAllNameServers[T any](a *Admin, code int32) (all []nameServerResponse[T], err error) {
	for _, addr := range a.Names {
		if slices.Contains(a.unreachable, addr) {
			continue
		}
		body, failed := Decode[T](a.CallServer(addr, Request(code, protocol.Empty{})))
		if failed != nil {
			a.unreachable, err = append(a.unreachable, addr), failed
			continue
		}
		all = append(all, nameServerResponse[T]{addr, body})
	}
	switch {
	case len(all) > 0:
		return all, nil
	case err == nil:
		err = ErrNoNames()
	}
	a.unreachable = nil
	return nil, err
}

// reportMissing warns about entries that some NameServers have and others lack, at most once for each Admin.
func (a *Admin) reportMissing(what string, have map[string][]string) {
	if a.reportedMismatch {
		return
	}
	everything := slices.Sorted(maps.Keys(setOf(slices.Concat(slices.Collect(maps.Values(have))...))))
	for _, addr := range a.Names {
		own, responded := have[addr]
		known := setOf(own)
		missing := slices.DeleteFunc(slices.Clone(everything), func(name string) bool { return known[name] })
		if !responded || len(missing) == 0 {
			continue
		}
		const shown = 5
		text := strings.Join(missing[:min(len(missing), shown)], ", ")
		if more := len(missing) - shown; more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		a.reportedMismatch = true
		a.warnMismatch(addr, "does not know "+what+" "+text)
	}
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// Clusters returns the clusters and Brokers, merged from all NameServers.
func (a *Admin) Clusters() (*protocol.ClusterInfo, error) {
	responses, err := queryAllNameServers[protocol.ClusterInfo](a, protocol.GetBrokerClusterInfo)
	if err != nil {
		return nil, err
	}
	all := &protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{}, ClusterAddrTable: map[string][]string{}}
	have := map[string][]string{}
	for _, resp := range responses {
		have[resp.addr] = []string{}
		for name, broker := range resp.body.BrokerAddrTable {
			for id, addr := range broker.BrokerAddrs {
				have[resp.addr] = append(have[resp.addr], name+" at "+addr)
				if known := all.BrokerAddrTable[name].BrokerAddrs; known == nil {
					all.BrokerAddrTable[name] = broker
				} else if known[id] == "" {
					known[id] = addr
				}
			}
		}
		for cluster, names := range resp.body.ClusterAddrTable {
			merged := append(slices.Clone(all.ClusterAddrTable[cluster]), names...)
			slices.Sort(merged)
			all.ClusterAddrTable[cluster] = slices.Compact(merged)
		}
	}
	a.reportMissing("broker", have)
	return all, nil
}

// AllTopics returns the sorted topic names, merged from all NameServers.
func (a *Admin) AllTopics() ([]string, error) {
	responses, err := queryAllNameServers[protocol.TopicList](a, protocol.GetAllTopicListFromNameServer)
	if err != nil {
		return nil, err
	}
	var all []string
	have := map[string][]string{}
	for _, resp := range responses {
		all, have[resp.addr] = append(all, resp.body.TopicList...), resp.body.TopicList
	}
	a.reportMissing("topic", have)
	slices.Sort(all)
	return slices.Compact(all), nil
}
