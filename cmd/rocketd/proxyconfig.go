// SPDX-License-Identifier: Apache-2.0

// proxyconfig.go: finds the files that a process with a Proxy reads: rmq-proxy.json and, in local mode, broker.conf.
// Java: ConfigurationManager, ProxyStartup.createBrokerController.

package main

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"rocketd/broker"
	"rocketd/proxy"
)

// proxyConfigProperty is the Java property that is equivalent to -pc.
const proxyConfigProperty = "com.rocketmq.proxy.configPath"

// proxyConfig is the loaded rmq-proxy.json.
type proxyConfig struct {
	proxy.Config
	report  proxy.LoadReport
	sources sources
}

// warn adds a warning to the report, unless it is already there.
func (c *proxyConfig) warn(text string) { addNew(&c.report.Warnings, text) }

// loadProxyConfig reads rmq-proxy.json, if there is one, and the environment. It caches the result, because the file may be a pipe.
func (o *options) loadProxyConfig(home string) (*proxyConfig, error) {
	if o.proxyConfig != nil {
		return o.proxyConfig, nil
	}
	file := &proxyConfig{Config: defaultProxyConfig()}
	named := readJavaOptions()[proxyConfigProperty] // also sets RMQ_PROXY_HOME and ROCKETMQ_HOME from Java properties
	path := cmp.Or(o.proxyFile, named, proxy.FindConfig(os.Getenv("RMQ_PROXY_HOME"), home, os.Getenv("ROCKETMQ_HOME")))
	file.sources.mark("", proxy.DefaultConfig())
	file.sources.mark(memorySource, &file.Config)
	if path != "" {
		var err error
		if file.report, err = file.LoadFile(path); err != nil {
			return nil, err
		}
		file.sources.mark(path, &file.Config)
		file.report.Warnings = append(file.report.Warnings, exposedSecrets(path)...)
	}
	// A Proxy in a Broker's process gets the other keys from that Broker.
	brokerKeys := keysOf(broker.Config{})
	own := slices.DeleteFunc(keysOf(&file.Config), func(key string) bool { return key != "maxMessageSize" && slices.Contains(brokerKeys, key) })
	variables := map[string]string{}
	if err := applyVariables(&file.Config, own, variables, file.warn); err != nil {
		return nil, err
	}
	file.report.Set = slices.AppendSeq(file.report.Set, maps.Keys(variables))
	if !file.TLSTestModeEnable {
		file.TLSKeyPath = cmp.Or(file.TLSKeyPath, findInProxyHome("conf/tls/rocketmq.key"))
		file.TLSCertPath = cmp.Or(file.TLSCertPath, findInProxyHome("conf/tls/rocketmq.crt"))
	} else if name := cmp.Or(variables["tlsCertPath"], variables["tlsKeyPath"]); name != "" {
		file.report.Warnings = append(file.report.Warnings, name+" has no effect with tlsTestModeEnable=true")
	}
	if path != "" {
		o.proxyConfig = file
	}
	return file, nil
}

// findBrokerFile chooses the configuration file of a Broker with a Proxy. As in Java, such a Broker reads
// conf/broker.conf even without -c, unlike a plain Broker.
func (o *options) findBrokerFile(p *process) error {
	if o.file != "" {
		return nil
	}
	cfg, err := o.loadProxyConfig("")
	if err != nil {
		return err
	}
	if o.file = cmp.Or(cfg.BrokerConfigPath, findInProxyHome("conf/broker.conf")); o.file == "" {
		p.warn("there is no conf/broker.conf in RMQ_PROXY_HOME or ROCKETMQ_HOME: the Broker runs with its defaults")
	}
	o.fileFound = o.file != ""
	return nil
}

// findInProxyHome returns the path of a file in the installation directory, or "". It also returns a path that it has
// no permission to check, so that the start fails instead of ignoring the file.
func findInProxyHome(name string) string {
	for _, home := range []string{os.Getenv("RMQ_PROXY_HOME"), os.Getenv("ROCKETMQ_HOME")} {
		path := filepath.Join(home, filepath.FromSlash(name))
		if _, err := os.Lstat(path); home != "" && (err == nil || errors.Is(err, fs.ErrPermission)) {
			return path
		}
	}
	return ""
}
