// SPDX-License-Identifier: Apache-2.0

// Starts controllers, rocketd's or Apache RocketMQ's, and Brokers in controller mode.

package target

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rocketd/protocol"
)

// Controllers are the members of one controller quorum.
type Controllers struct {
	Kind    Kind // Java, or else the rocketd executable. A member that is restarted runs as the current Kind.
	Home    string
	Members []*Server
}

// StartControllers starts size controllers with their files in home, and waits until they have a leader. keys are
// added to the configuration of each. The caller calls Close.
func StartControllers(kind Kind, home string, size int, keys map[string]string) (*Controllers, error) {
	c := &Controllers{Kind: kind, Home: home}
	var peers []string
	for i := range size {
		port, err := FreePort()
		if err != nil {
			return nil, err
		}
		c.Members = append(c.Members, &Server{Addr: fmt.Sprintf("127.0.0.1:%d", port), launch: func() (running, error) { return c.launch(i) }})
		peers = append(peers, fmt.Sprintf("n%d-%s", i, c.Members[i].Addr))
	}
	for i, member := range c.Members {
		all := map[string]string{
			"controllerDLegerGroup": "group1", "controllerDLegerPeers": strings.Join(peers, ";"), "controllerDLegerSelfId": fmt.Sprintf("n%d", i),
			"controllerStorePath": c.StoreDir(i), "mappedFileSize": "1048576", "controllerRecoveryWaitMillis": "0",
		}
		maps.Copy(all, keys)
		err := errors.Join(os.MkdirAll(c.MemberHome(i), 0o755), os.WriteFile(c.ConfigFile(i), propertiesText(all), 0o644))
		if err == nil {
			err = member.Start()
		}
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if _, err := c.Leader(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Controllers) launch(i int) (running, error) {
	if c.Kind == Java {
		return java(PeerRelease, c.MemberHome(i), "controller.out", FastJavaServer("256m"), "org.apache.rocketmq.controller.ControllerStartup", "-c", c.ConfigFile(i))
	}
	return binary(c.MemberHome(i), "mqcontroller", "-c", c.ConfigFile(i))
}

// MemberHome is the HOME of member i.
func (c *Controllers) MemberHome(i int) string {
	return filepath.Join(c.Home, fmt.Sprintf("controller-%d", i))
}

// ConfigFile is the configuration file of member i.
func (c *Controllers) ConfigFile(i int) string {
	return filepath.Join(c.MemberHome(i), "controller.conf")
}

// StoreDir is the controllerStorePath of member i.
func (c *Controllers) StoreDir(i int) string { return filepath.Join(c.MemberHome(i), "store") }

// Addr returns the value for a Broker's controllerAddr.
func (c *Controllers) Addr() string {
	var addrs []string
	for _, m := range c.Members {
		addrs = append(addrs, m.Addr)
	}
	return strings.Join(addrs, ";")
}

// Leader waits until a member serves requests as the leader, and returns it.
func (c *Controllers) Leader() (*Server, error) {
	var err error
	for deadline := time.Now().Add(WaitTimeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		for _, m := range c.Members {
			request := protocol.NewRequest(protocol.ControllerGetNextBrokerID, &protocol.NextBrokerIDHeader{BrokerName: "no-such-broker"})
			if _, _, err = call[protocol.NextBrokerID](m.Addr, request); err == nil {
				return m, nil
			}
		}
	}
	return nil, fmt.Errorf("the controllers %s have no leader: %w", c.Addr(), err)
}

// Close kills all members.
func (c *Controllers) Close() (err error) {
	for _, m := range c.Members {
		err = errors.Join(err, m.Kill())
	}
	return err
}

// AddControlled starts a Broker in controller mode in the directory folder of the cluster's home. It does not wait for
// the Broker's role. The caller stops it.
func (c *Cluster) AddControlled(kind Kind, folder, name, controllerAddr string, keys map[string]string) (*Server, error) {
	all := map[string]string{"brokerName": name, "brokerId": "-1", "brokerRole": "SLAVE", "enableControllerMode": "true", "controllerAddr": controllerAddr}
	maps.Copy(all, keys)
	return c.addBroker(folder, kind, all)
}
