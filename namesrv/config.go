// SPDX-License-Identifier: Apache-2.0

// config.go: the NameServer's configuration keys. Java: NamesrvConfig, NettyServerConfig. Only keys tagged hot can be
// changed at run time (admin.go).

package namesrv

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/certs"
	"rocketd/internal/monitoring/web"
	"rocketd/remoting"
)

// Config holds one NameServer's settings. The tags are the keys of a Java namesrv.conf.
type Config struct {
	// The TCP port for clients and Brokers.
	ListenPort int32 `conf:"listenPort,static"`
	// The local IP address on which the server listens.
	BindAddress string `conf:"bindAddress,static"`
	// The installation directory, which is only reported to admin tools. `ROCKETMQ_HOME` also sets it.
	RocketmqHome string `conf:"rocketmqHome,static"`
	// The file that stores the key-value configuration, such as that of ordered topics.
	KVConfigPath string `conf:"kvConfigPath,static"`
	// The file in which run-time configuration changes are saved. The default is the configuration file given at start.
	// Without either, changes are lost at a restart.
	ConfigStorePath string `conf:"configStorePath,static"`
	// Keys that cannot be changed at run time, separated by `;`.
	ConfigBlackList string `conf:"configBlackList,static"`

	// Makes this NameServer a voter in a replica group's master election. Use the group's `electionVoters` value, in
	// which the voter with id 0 is this NameServer. Separate the lists of several groups with `,`.
	ElectionVoters string `conf:"electionVoters,static"`

	// Includes the ordered-topic configuration (`orderTopicConf`) in topic routes.
	OrderMessageEnable bool `conf:"orderMessageEnable,hot"`
	// Returns the ordered-topic configuration to Brokers when they register.
	ReturnOrderTopicConfigToBroker bool `conf:"returnOrderTopicConfigToBroker,hot"`
	// While a master is down, topic routes list its slave with the lowest id as a read-only acting master.
	SupportActingMaster bool `conf:"supportActingMaster,hot"`
	// Notifies the Brokers of a replica group immediately when the group's lowest broker id changes.
	NotifyMinBrokerIDChanged bool `conf:"notifyMinBrokerIdChanged,hot"`
	// Allows admin tools to list all topics.
	EnableAllTopicList bool `conf:"enableAllTopicList,hot"`
	// Allows admin tools to list topics by cluster or by unit flag.
	EnableTopicList bool `conf:"enableTopicList,hot"`
	// A Broker's registration removes the routes of the topics that it does not list. This matters for Java Brokers:
	// rocketd masters mark each registration as full or partial.
	DeleteTopicWithBrokerRegistration bool `conf:"deleteTopicWithBrokerRegistration,hot"`

	// After a start, route queries are rejected for `waitSecondsForService`, so that all Brokers can register first.
	NeedWaitForService bool `conf:"needWaitForService,hot"`
	// With `needWaitForService`, how many seconds after a start route queries are rejected.
	WaitSecondsForService int32 `conf:"waitSecondsForService,hot"`

	// Interval in milliseconds at which the server checks for Brokers whose heartbeat has timed out.
	ScanNotActiveBrokerIntervalMs int64 `conf:"scanNotActiveBrokerInterval,static"`

	// Maximum number of in-flight requests, not counting route queries. Further requests are rejected with SYSTEM_BUSY.
	DefaultThreadPoolQueueCapacity int32 `conf:"defaultThreadPoolQueueCapacity,static"`

	// Limits that Java lacks. Registrations may be unauthenticated, so the memory that they take is bounded.

	// Maximum number of registered Brokers.
	MaxRegisteredBrokers int32 `conf:"maxRegisteredBrokers,hot"`
	// Maximum number of registered topics. A topic counts once for each broker name that serves it.
	MaxRegisteredTopics int32 `conf:"maxRegisteredTopics,hot"`
	// Maximum size of the key-value configuration in bytes.
	MaxKVConfigBytes int32 `conf:"maxKvConfigBytes,hot"`

	AccessSettings
	remoting.ServerConfig
	certs.TLSConfig
	innerlink.InnerConfig
	web.ExporterConfig // metrics exporter keys, which Java's NameServer reads for its embedded controller
}

// DefaultConfig returns Java's defaults.
func DefaultConfig() Config {
	home, _ := os.UserHomeDir() // without a home directory, paths are relative to the working directory
	exporter := web.DefaultExporterConfig()
	exporter.MetricsExporterType = web.Disable
	exporter.MetricsPromExporterPort++ // leave the default port to a Broker on the same host
	return Config{
		ListenPort:                     9876,
		BindAddress:                    "0.0.0.0",
		RocketmqHome:                   os.Getenv("ROCKETMQ_HOME"),
		KVConfigPath:                   filepath.Join(home, "namesrv", "kvConfig.json"),
		ConfigBlackList:                "configBlackList;configStorePath;kvConfigPath",
		ReturnOrderTopicConfigToBroker: true,
		EnableAllTopicList:             true,
		EnableTopicList:                true,
		WaitSecondsForService:          45,
		ScanNotActiveBrokerIntervalMs:  5000,
		DefaultThreadPoolQueueCapacity: 10000,
		MaxRegisteredBrokers:           10_000,
		MaxRegisteredTopics:            10_000_000,
		MaxKVConfigBytes:               16 << 20,
		ServerConfig:                   remoting.DefaultServerConfig(),
		TLSConfig:                      certs.DefaultTLSConfig(),
		InnerConfig:                    innerlink.DefaultInnerConfig(),
		ExporterConfig:                 exporter,
	}
}

// Validate returns an error for invalid settings.
func (c *Config) Validate() error {
	for _, check := range []struct {
		key   string
		value int64
		min   int64
		max   int64
	}{
		{"listenPort", int64(c.ListenPort), 0, 65535},
		{"scanNotActiveBrokerInterval", c.ScanNotActiveBrokerIntervalMs, 1, 24 * 3600 * 1000},
		{"waitSecondsForService", int64(c.WaitSecondsForService), 0, 24 * 3600},
		{"defaultThreadPoolQueueCapacity", int64(c.DefaultThreadPoolQueueCapacity), 1, 1 << 30},
		{"maxRegisteredBrokers", int64(c.MaxRegisteredBrokers), 1, 1 << 30},
		{"maxRegisteredTopics", int64(c.MaxRegisteredTopics), 1, 1 << 30},
		{"maxKvConfigBytes", int64(c.MaxKVConfigBytes), 1, 1 << 30},
	} {
		if check.value < check.min || check.value > check.max {
			return fmt.Errorf("%s=%d: must be between %d and %d", check.key, check.value, check.min, check.max)
		}
	}
	if c.KVConfigPath == "" {
		return fmt.Errorf("kvConfigPath: must not be empty")
	}
	return errors.Join(c.validateAccess(), c.ServerConfig.Validate(), c.TLSConfig.Validate(), c.ExporterConfig.Validate())
}
