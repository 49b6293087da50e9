// SPDX-License-Identifier: Apache-2.0

// Runs Brokers that also serve RocketMQ 5 gRPC clients: rocketd with --enable-proxy, or the Java Proxy in local mode.

package target

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// grpcPort is the offset of the gRPC port from the Broker's port.
const grpcPort = 5

// grpcServerPort is the Proxy's key for its gRPC port. Passed to addBroker, it enables the Proxy (rocketd only).
const grpcServerPort = "grpcServerPort"

// writeProxyConfig writes a minimal rmq-proxy.json.
func writeProxyConfig(file, port string) error {
	return os.WriteFile(file, fmt.Appendf(nil, `{"rocketMQClusterName":"DefaultCluster","remotingListenPort":0,"%s":%s}`, grpcServerPort, port), 0o644)
}

// GRPC returns the endpoint for gRPC clients: that of a Broker with Options.Proxy, or of the Proxy that AddProxy
// started.
func (c *Cluster) GRPC() string { return c.grpc }

// launchWithProxy configures the Broker to start with a Proxy in the same process.
func (c *Cluster) launchWithProxy(brokerPort int, o Options) error {
	c.grpc = net.JoinHostPort("127.0.0.1", strconv.Itoa(brokerPort+grpcPort))
	keys := map[string]any{"rocketMQClusterName": "DefaultCluster", grpcServerPort: brokerPort + grpcPort, "remotingListenPort": brokerPort + grpcPort + 1}
	maps.Copy(keys, o.Proxy)
	text, err := json.Marshal(keys)
	proxy, broker := filepath.Join(c.Home, "rmq-proxy.json"), filepath.Join(c.Home, "broker.conf")
	if err := errors.Join(err, os.WriteFile(proxy, text, 0o644)); err != nil {
		return err
	}
	switch c.Kind {
	case InProc:
		return errors.New("an in-process Broker has no gRPC port")
	case Binary:
		c.Broker.launch = func() (running, error) {
			return binaryOf(o.Root, c.Home, "mqbroker", "--enable-proxy", "-c", broker, "-pc", proxy)
		}
	case Java:
		jvm := o.JVM
		if jvm == nil {
			jvm = FastJVM("768m")
		}
		c.Broker.launch = func() (running, error) {
			jars, err := Jars("proxy")
			if err != nil {
				return nil, err
			}
			return Spawn(JavaCommand(c.Home, filepath.Join(jars, "*"), jvm, "org.apache.rocketmq.proxy.ProxyStartup",
				"-pm", "local", "-n", c.Names.Addr, "-pc", proxy, "-bc", broker), filepath.Join(c.Home, "broker.out"))
		}
	}
	return nil
}

// ClientNamesrv returns the NameServer address for remoting clients: that of the Proxy after StartRemotingProxy or
// UseLocalProxy.
func (c *Cluster) ClientNamesrv() string { return cmp.Or(c.remotingProxy, c.Names.Addr) }

// UseLocalProxy directs remoting clients to the Proxy of a Broker with Options.Proxy.
func (c *Cluster) UseLocalProxy() {
	grpc := netip.MustParseAddrPort(c.grpc)
	c.remotingProxy = netip.AddrPortFrom(grpc.Addr(), grpc.Port()+1).String()
}

// StartRemotingProxy runs a Proxy of that kind in cluster mode until the test ends, and directs remoting clients to it.
// keys are added to rmq-proxy.json. The Server's address is the remoting port.
func (c *Cluster) StartRemotingProxy(t testing.TB, kind Kind, keys map[string]any) *Server {
	t.Helper()
	s, err := c.AddRemotingProxy(kind, keys)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	return s
}

// AddRemotingProxy is StartRemotingProxy for a caller that stops the Proxy. The gRPC port follows the remoting port.
func (c *Cluster) AddRemotingProxy(kind Kind, keys map[string]any) (*Server, error) {
	port, err := FreePort()
	if err != nil {
		return nil, err
	}
	all := map[string]any{"rocketMQClusterName": "DefaultCluster", grpcServerPort: port + 1, "remotingListenPort": port, "remotingAccessAddr": "127.0.0.1"}
	maps.Copy(all, keys)
	text, err := json.Marshal(all)
	name := filepath.Join(c.Home, fmt.Sprintf("proxy-%d", port))
	if err := errors.Join(err, os.WriteFile(name+".json", text, 0o644)); err != nil {
		return nil, err
	}
	s := &Server{Addr: fmt.Sprintf("127.0.0.1:%d", port), launch: func() (running, error) {
		if kind != Java {
			return binary(c.Home, "mqproxy", "-n", c.Names.Addr, "-pc", name+".json")
		}
		jars, err := Jars("proxy")
		if err != nil {
			return nil, err
		}
		return Spawn(JavaCommand(c.Home, filepath.Join(jars, "*"), FastJVM("512m"), "org.apache.rocketmq.proxy.ProxyStartup",
			"-pm", "cluster", "-n", c.Names.Addr, "-pc", name+".json"), name+".out")
	}}
	c.remotingProxy = s.Addr
	return s, s.Start()
}

// AddProxy starts a standalone rocketd Proxy (mqproxy) for the cluster on a free port. The caller stops it.
func (c *Cluster) AddProxy() (*Server, error) {
	port, err := FreePort()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(c.Home, "mqproxy.json")
	if err := writeProxyConfig(file, strconv.Itoa(port)); err != nil {
		return nil, err
	}
	s := &Server{Addr: fmt.Sprintf("127.0.0.1:%d", port)}
	c.grpc = s.Addr
	s.launch = func() (running, error) { return binary(c.Home, "mqproxy", "-n", c.Names.Addr, "-pc", file) }
	return s, s.Start()
}

// WithProxy starts a separate Proxy of the given kind in cluster mode, and returns a copy of the cluster whose gRPC
// endpoint is that Proxy. The caller stops the Proxy, and does not close the copy.
func (c *Cluster) WithProxy(kind Kind) (*Cluster, *Server, error) {
	front := *c
	if kind != Java {
		s, err := front.AddProxy()
		return &front, s, err
	}
	port, err := FreePort()
	if err != nil {
		return nil, nil, err
	}
	file := filepath.Join(c.Home, "java-proxy.json")
	keys := fmt.Appendf(nil, `{"rocketMQClusterName":"DefaultCluster","%s":%d,"remotingListenPort":%d}`, grpcServerPort, port, port+1)
	jars, err := Jars("proxy")
	if err := errors.Join(err, os.WriteFile(file, keys, 0o644)); err != nil {
		return nil, nil, err
	}
	jvm := c.jvm
	if jvm == nil {
		jvm = FastJVM("512m")
	}
	s := &Server{Addr: fmt.Sprintf("127.0.0.1:%d", port)}
	front.grpc = s.Addr
	s.launch = func() (running, error) {
		return Spawn(JavaCommand(c.Home, filepath.Join(jars, "*"), jvm, "org.apache.rocketmq.proxy.ProxyStartup",
			"-pm", "cluster", "-n", c.Names.Addr, "-pc", file), filepath.Join(c.Home, "proxy.out"))
	}
	return &front, s, s.Start()
}
