// SPDX-License-Identifier: Apache-2.0

// configfile.go: finds and loads rmq-proxy.json. Java: Configuration, ConfigurationManager.

package proxy

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/textfile"
)

// FindConfig returns the path of conf/rmq-proxy.json in the first of homes that has it, as Apache RocketMQ's launcher
// does, or "". A path that is not accessible is also returned, so that startup fails.
func FindConfig(homes ...string) string {
	for _, home := range homes {
		path := filepath.Join(home, "conf", "rmq-proxy.json")
		if _, err := os.Lstat(path); home != "" && (err == nil || errors.Is(err, fs.ErrPermission)) {
			return path
		}
	}
	return ""
}

// LoadReport describes a file that LoadFile has read.
type LoadReport struct {
	Set      []string // keys that the file sets
	Ignored  []string // keys that have no effect, sorted
	Warnings []string // warnings to show to the operator
}

// Load is LoadFile without the warnings. It returns the keys that have no effect, sorted.
func (c *Config) Load(path string) (ignored []string, err error) {
	report, err := c.LoadFile(path)
	return report.Ignored, err
}

// LoadFile reads rmq-proxy.json into c. Errors and warnings name the line, and never show a secret.
func (c *Config) LoadFile(path string) (report LoadReport, err error) {
	text, err := textfile.Read(path)
	if err != nil {
		return report, err
	}
	members, err := parseJSONMembers(path, string(text))
	if err != nil {
		return report, err
	}
	var failures []error
	record := func(m jsonMember, warning string, err error) {
		if err != nil {
			failures = append(failures, fmt.Errorf("%s:%d: %w", path, m.line, err))
		} else if warning != "" {
			report.Warnings = append(report.Warnings, fmt.Sprintf("%s:%d: %s", path, m.line, warning))
		}
	}
	for i, m := range members {
		switch {
		case !settings.Has(c, m.key):
		case slices.ContainsFunc(members[i+1:], func(later jsonMember) bool { return later.key == m.key }):
			record(m, m.key+" is set again below, and the last value is used", nil)
		default:
			warning, err := c.setMember(m)
			record(m, warning, err)
			report.Set = append(report.Set, m.key)
		}
	}
	for _, m := range members { // check unknown keys last: a typo is harmless if the correct key is set too
		if !settings.Has(c, m.key) {
			if !plainKey().MatchString(m.key) { // a misplaced quote can turn a password into a key
				m.key = "******"
			}
			warning, err := c.checkUnsupported(m, report.Set)
			record(m, warning, err)
			report.Ignored = append(report.Ignored, m.key)
		}
	}
	if c.TLSTestModeEnable && (c.TLSKeyPath != "" || c.TLSCertPath != "") {
		report.Warnings = append(report.Warnings, path+": tlsKeyPath and tlsCertPath have no effect with tlsTestModeEnable=true")
	}
	slices.Sort(report.Ignored)
	report.Ignored = slices.Compact(report.Ignored)
	return report, errors.Join(failures...)
}

var plainKey = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w.$ -]+$`) })

// fastjsonBooleans maps the other spellings of booleans that Java accepts.
var fastjsonBooleans = map[string]string{"1": "true", "Y": "true", "0": "false", "N": "false"}

func (c *Config) setMember(m jsonMember) (warning string, err error) {
	kind, value := settings.Type(c, m.key), m.value
	switch {
	case kind == "string":
		if value == "[]" {
			value = ""
		}
	case value == "" && !settings.IsSecuritySwitch(c, m.key):
		return m.key + " has no value, so the default is used", nil
	case kind == "bool":
		if spelled, ok := fastjsonBooleans[value]; ok {
			value = spelled
		}
	case strings.ContainsAny(value, ".eE"):
		if number, err := strconv.ParseFloat(value, 64); err == nil {
			value = strconv.FormatFloat(math.Trunc(number), 'f', 0, 64)
		}
	}
	err = settings.Set(c, m.key, value)
	if _, notBool := errors.AsType[*settings.Warning](err); notBool {
		err = fmt.Errorf("%s: must be true or false", settings.Show(m.key, value))
	}
	return "", err
}

// checkUnsupported returns the warning or error for a key that Config lacks. set lists the keys that the file sets.
func (c *Config) checkUnsupported(m jsonMember, set []string) (warning string, err error) {
	if feature, ok := unsupportedFeatures[m.key]; ok && m.value != "" && !strings.EqualFold(m.value, feature.off) {
		return m.key + " has no effect: " + feature.reason, nil
	}
	if slices.Contains(javaOnlyKeys, m.key) {
		if settings.Protects(m.key, m.value) {
			return m.key + " is a security setting that has no effect in this file", nil
		}
		return "", nil
	}
	switch meant := settings.MissedSecurityKey(c, m.key, m.value); {
	case meant == "enableACL": // take the typo as enableACL=true, so that startup fails unless the Broker has aclEnable
		c.EnableACL = true
		return "unknown key " + m.key + ", taken as enableACL=true", nil
	case meant != "" && (settings.IsSecuritySwitch(c, meant) || !slices.Contains(set, meant)):
		return "", settings.SecurityTypo(m.key, meant)
	}
	if nearest := settings.Nearest(c, strings.TrimPrefix(m.key, "grpc")); strings.HasPrefix(m.key, "grpcTls") && nearest != "" {
		return m.key + " has no effect: it was renamed to " + nearest, nil
	}
	if strings.HasPrefix(m.key, "tls.") {
		warning = m.key + " has no effect in this file: set it in JAVA_OPT or tls.config.file"
		if strings.EqualFold(m.value, certs.Enforcing) {
			return "", errors.New(warning)
		}
		return warning, nil
	}
	if nearest := settings.Nearest(c, m.key); nearest != "" {
		return "unknown key " + m.key + ", did you mean " + nearest + "?", nil
	}
	return "unknown key " + m.key, nil
}

// unsupportedFeatures lists Java's keys for features that this Proxy lacks, each with the value that means off.
var unsupportedFeatures = map[string]struct{ off, reason string }{
	"metricCollectorMode":      {"off", "the Proxy does not collect client metrics"},
	"namesrvDomain":            {"", "NameServers are not looked up from an address server; use -n or namesrvAddr"},
	"sendLatencyEnable":        {"false", "the Proxy does not choose Brokers by their latency"},
	"initAuthenticationUser":   {"", "users are created by the Brokers; set this key in broker.conf"},
	"migrateAuthFromV1Enabled": {"false", "accounts are migrated by the Brokers; set this key in broker.conf"},
}

// javaOnlyKeys are the keys of Java's ProxyConfig and AuthConfig that Config does not have.
var javaOnlyKeys = strings.Fields(`
aclCacheExpiredSecond aclCacheExpiredSeconds aclCacheMaxNum aclCacheRefreshSecond aclCacheRefreshSeconds authConfigPath
authenticationMetadataProvider authenticationProvider authenticationStrategy authorizationMetadataProvider
authorizationProvider authorizationStrategy channelExpiredInSeconds channelExpiredTimeout clusterName configName
consumerProcessorThreadPoolNums consumerProcessorThreadPoolQueueCapacity contextExpiredInSeconds detectInterval
detectTimeout enableBatchAck enableGrpcEpoll enablePrintJstack enableRemotingLocalProxyGrpc
grpcBossLoopNum grpcClientIdleTimeMills grpcClientManagerThreadPoolNums grpcClientManagerThreadQueueCapacity
grpcConsumerThreadPoolNums grpcConsumerThreadQueueCapacity grpcMaxConcurrentCallsPerConnection
grpcMaxInboundMessageSize grpcProducerThreadPoolNums grpcProducerThreadQueueCapacity
grpcProxyRelayRequestTimeoutInSeconds grpcRouteThreadPoolNums grpcRouteThreadQueueCapacity grpcShutdownTimeSeconds
grpcThreadPoolNums grpcThreadPoolQueueCapacity grpcTransactionThreadPoolNums grpcTransactionThreadQueueCapacity
grpcWorkerLoopNum heartbeatSyncerThreadPoolNums heartbeatSyncerThreadPoolQueueCapacity heartbeatSyncerTopicClusterName
heartbeatSyncerTopicName initAuthenticationUser invisibleTimeMillisWhenClear localProxyConnectTimeoutMs localServeAddr
lockTimeoutMsInHandleGroup longPollingReserveTimeInMillis maxRenewRetryTimes metadataThreadPoolNums
metadataThreadPoolQueueCapacity metricCollectorAddress metricCollectorMode migrateAuthFromV1Enabled namesrvDomain
namesrvDomainSubgroup printJstackInMillis printThreadPoolStatusInMillis producerProcessorThreadPoolNums
producerProcessorThreadPoolQueueCapacity regionId
remotingDefaultThreadPoolNums remotingDefaultThreadPoolQueueCapacity remotingHeartbeatThreadPoolNums
remotingHeartbeatThreadPoolQueueCapacity remotingPullMessageThreadPoolNums remotingPullThreadPoolQueueCapacity
remotingSendMessageThreadPoolNums remotingSendThreadPoolQueueCapacity remotingTopicRouteThreadPoolNums
remotingTopicRouteThreadPoolQueueCapacity remotingUpdateOffsetThreadPoolNums
remotingUpdateOffsetThreadPoolQueueCapacity remotingWaitTimeMillsInDefaultQueue remotingWaitTimeMillsInHeartbeatQueue
remotingWaitTimeMillsInPullQueue remotingWaitTimeMillsInSendQueue remotingWaitTimeMillsInTopicRouteQueue
remotingWaitTimeMillsInUpdateOffsetQueue renewMaxThreadPoolNums renewThreadPoolNums renewThreadPoolQueueCapacity
returnHandleGroupThreadPoolNums rocketmqMQClientNum sendLatencyEnable startDetectorEnable
statefulAuthenticationCacheExpiredSecond statefulAuthenticationCacheMaxNum statefulAuthorizationCacheExpiredSecond
statefulAuthorizationCacheMaxNum subscriptionGroupConfigCacheExpiredSeconds subscriptionGroupConfigCacheMaxNum
subscriptionGroupConfigCacheRefreshSeconds tlsCertWatchIntervalMs topicConfigCacheExpiredSeconds topicConfigCacheMaxNum
topicConfigCacheRefreshSeconds topicRouteServiceCacheExpiredSeconds topicRouteServiceCacheMaxNum
topicRouteServiceCacheRefreshSeconds topicRouteServiceThreadPoolNums topicRouteServiceThreadPoolQueueCapacity traceOn
transactionDataExpireMillis transactionDataExpireScanPeriodMillis transactionDataMaxNum
transactionDataMaxWaitClearMillis transactionHeartbeatBatchNum transactionHeartbeatPeriodSecond
transactionHeartbeatThreadPoolNums transactionHeartbeatThreadPoolQueueCapacity userCacheExpiredSecond
userCacheExpiredSeconds userCacheMaxNum userCacheRefreshSecond userCacheRefreshSeconds
`)
