// SPDX-License-Identifier: Apache-2.0

// javaopt.go: reads the Java system properties (-Dname=value) in JAVA_OPT and JAVA_OPT_EXT. RocketMQ's properties are
// applied; options that tune the JVM are ignored.

package main

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"rocketd/broker"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/remoting"
)

// javaOptions holds the -D properties of JAVA_OPT and JAVA_OPT_EXT. If a property is repeated, the last value wins.
type javaOptions map[string]string

// propertyEnvVars maps Java properties to the equivalent environment variables. The property takes precedence.
var propertyEnvVars = map[string]string{
	"user.home":               "HOME", // the directory that contains the logs and the default store
	"rocketmq.home.dir":       "ROCKETMQ_HOME",
	"RMQ_PROXY_HOME":          "RMQ_PROXY_HOME",
	"rocketmq.namesrv.addr":   "NAMESRV_ADDR",
	"rocketmq.serialize.type": "ROCKETMQ_SERIALIZE_TYPE",
	"rocketmq.zone":           "ROCKETMQ_ZONE",
	"rocketmq.zone.mode":      "ROCKETMQ_ZONE_MODE",
}

// configProperties are the Java properties that set keys of broker.conf.
var configProperties = []string{warningLevelProperty, cleanForciblyProperty, addressServerProperty, addressGroupProperty, plainACLProperty}

const (
	warningLevelProperty  = "rocketmq.broker.diskSpaceWarningLevelRatio"
	cleanForciblyProperty = "rocketmq.broker.diskSpaceCleanForciblyRatio"
	addressServerProperty = "rocketmq.namesrv.domain"
	addressGroupProperty  = "rocketmq.namesrv.domain.subgroup"
	plainACLProperty      = "rocketmq.acl.plain.file"
)

// readJavaOptions parses JAVA_OPT and JAVA_OPT_EXT and sets the environment variables listed in propertyEnvVars.
func readJavaOptions() javaOptions {
	options := javaOptions{}
	for _, word := range shellWords(os.Getenv("JAVA_OPT") + " " + os.Getenv("JAVA_OPT_EXT")) {
		if definition, ok := strings.CutPrefix(word, "-D"); ok {
			name, value, _ := strings.Cut(definition, "=")
			options[name] = value
		}
	}
	for property, variable := range propertyEnvVars {
		if value := options[property]; value != "" {
			_ = os.Setenv(variable, value) // fails only for a value with a NUL byte
		}
	}
	return options
}

// unsupported returns the RocketMQ properties that have no effect in rocketd, except client properties.
func (o javaOptions) unsupported() (definitions []string) {
	for name, value := range o {
		_, known := propertyEnvVars[name]
		serverProperty := strings.HasPrefix(name, "rocketmq.") && !strings.HasPrefix(name, "rocketmq.client.")
		unknownTLS := strings.HasPrefix(name, "tls.") && !settings.Has(certs.TLSConfig{}, name)
		misplaced := settings.Protects(name, value) && !settings.Has(certs.TLSConfig{}, name)
		if (serverProperty || unknownTLS || misplaced) && !known && !slices.Contains(configProperties, name) {
			definitions = append(definitions, "-D"+settings.Show(name, value))
		}
	}
	slices.Sort(definitions)
	return definitions
}

func (o javaOptions) warnings() (texts []string) {
	for _, definition := range o.unsupported() {
		texts = append(texts, definition+" in JAVA_OPT or JAVA_OPT_EXT has no effect in rocketd")
	}
	return texts
}

// routeWarnings names the TLS properties, which all servers but `rocketd route` apply.
func (o javaOptions) routeWarnings() (texts []string) {
	for _, key := range keysOf(certs.TLSConfig{}) {
		if settings.Protects(key, o[key]) {
			texts = append(texts, "-D"+key+" in JAVA_OPT or JAVA_OPT_EXT has no effect on a route: use fromTlsConfigFile and toTlsConfigFile")
		}
	}
	return texts
}

// shellWords splits text into words with shell quoting rules, without any expansion.
func shellWords(text string) (words []string) {
	var word strings.Builder
	started, escaped, quote := false, false, rune(0)
	for _, r := range text {
		switch {
		case escaped:
			if quote == '"' && r != '"' && r != '\\' {
				word.WriteRune('\\')
			}
			word.WriteRune(r)
			escaped = false
		case r == '\\' && quote != '\'':
			started, escaped = true, true
		case quote == 0 && (r == '"' || r == '\''):
			started, quote = true, r
		case r == quote:
			quote = 0
		case quote == 0 && strings.ContainsRune(" \t\r\n", r):
			if started {
				words = append(words, word.String())
			}
			word.Reset()
			started = false
		default:
			word.WriteRune(r)
			started = true
		}
	}
	if started {
		words = append(words, word.String())
	}
	return words
}

// applyRemoting sets the frame size limit and the socket buffer sizes. The configuration file can override them.
func (o javaOptions) applyRemoting(cfg *remoting.ServerConfig) error {
	for property, bytes := range map[string]*int32{
		"com.rocketmq.remoting.frameMaxLength":     &cfg.MaxFrameBytes,
		"com.rocketmq.remoting.socket.sndbuf.size": &cfg.SndBufBytes,
		"com.rocketmq.remoting.socket.rcvbuf.size": &cfg.RcvBufBytes,
	} {
		if o[property] == "" {
			continue
		}
		n, err := strconv.ParseInt(o[property], 10, 32)
		if err != nil {
			return fmt.Errorf("-D%s=%s: must be a number of bytes, such as 67108864", property, o[property])
		}
		*bytes = int32(n)
	}
	cfg.MaxFrameBytes = min(cfg.MaxFrameBytes, remoting.MaxFrameLimit) // Integer.MAX_VALUE is commonly used for "no limit"
	return nil
}

// applyDefaults applies the properties that broker.conf can override.
func (o javaOptions) applyDefaults(cfg *broker.Config) {
	cfg.RMQAddressServerDomain = cmp.Or(o[addressServerProperty], cfg.RMQAddressServerDomain)
	cfg.RMQAddressServerSubGroup = cmp.Or(o[addressGroupProperty], cfg.RMQAddressServerSubGroup)
	cfg.ACLPlainFile = o[plainACLProperty]
}

// applyOverrides applies the properties that override broker.conf.
func (o javaOptions) applyOverrides(cfg *broker.Config) error {
	for property, percent := range map[string]*int{
		warningLevelProperty:  &cfg.DiskSpaceWarningLevelRatio,
		cleanForciblyProperty: &cfg.DiskSpaceCleanForciblyRatio,
	} {
		value := o[property]
		if value == "" {
			continue
		}
		ratio, err := strconv.ParseFloat(value, 64)
		if err != nil || math.IsNaN(ratio) || ratio < 0 || ratio > 100 {
			return fmt.Errorf("-D%s=%s: must be a fraction of the disk, such as 0.85", property, value)
		}
		*percent = int(math.Round(ratio * 100))
	}
	return nil
}
