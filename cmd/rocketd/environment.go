// SPDX-License-Identifier: Apache-2.0

// environment.go: configuration keys from environment variables. ROCKETD_BROKER_NAME sets brokerName, and
// ROCKETD_BROKER_NAME_FILE names a file with the value. Both override the configuration file.

package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"rocketd/broker"
	"rocketd/conf"
	"rocketd/conf/javakeys"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/textfile"
	"rocketd/namesrv"
	"rocketd/namesrv/controller"
	"rocketd/proxy"
	"rocketd/tools/replicator"
)

const (
	envPrefix     = "ROCKETD_"
	envFileSuffix = "_FILE"
)

// Kubernetes and Docker's links inject these for each Service, so one that is named rocketd-listen yields ROCKETD_LISTEN_PORT.
var (
	injectedName = regexp.MustCompile(`_SERVICE_(HOST$|PORT($|_))|_PORT_\d+_(TCP|UDP|SCTP)($|_)`)
	injectedPort = regexp.MustCompile(`^(tcp|udp|sctp)://`)
)

// otherVariable matches the variables that are not keys: the image's log switch, and those of the build and the tests.
var otherVariable = regexp.MustCompile(`^ROCKETD_(LOG_STDOUT|COMMIT|HOST|JAVA_PEER|REPORT_DIR|(TEST|DISKS)_.*)$`)

type envVariable struct{ name, value string }

// envVariables returns the variables that may set a key, sorted by name. An empty variable counts as unset.
func envVariables() (all []envVariable) {
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(entry, "=")
		injected := injectedName.MatchString(name) || strings.HasSuffix(name, "_PORT") && injectedPort.MatchString(value)
		if strings.HasPrefix(name, envPrefix) && value != "" && !injected {
			all = append(all, envVariable{name, value})
		}
	}
	return all
}

var separators = strings.NewReplacer("_", "", ".", "", "-", "")

// keyIn returns the key that v sets, or "". A key that itself ends in File takes precedence over the suffix _FILE.
func (v envVariable) keyIn(keys []string) (key string, inFile bool) {
	name := strings.TrimPrefix(v.name, envPrefix)
	for _, candidate := range []string{name, strings.TrimSuffix(name, envFileSuffix)} {
		letters := separators.Replace(candidate)
		if i := slices.IndexFunc(keys, func(key string) bool { return strings.EqualFold(separators.Replace(key), letters) }); i >= 0 {
			return keys[i], candidate != name
		}
	}
	return "", false
}

func keysOf(targets ...any) (names []string) {
	for _, target := range targets {
		for _, key := range settings.Keys(target) {
			names = append(names, key.Name)
		}
	}
	return names
}

// applyEnvironment is loadEnvironment for tools, which leave the warnings to the server.
func applyEnvironment(targets ...any) error {
	_, err := loadEnvironment(func(string) {}, targets...)
	return err
}

// loadEnvironment sets the keys of the targets, and returns the variable of each key that it has set.
func loadEnvironment(warn func(string), targets ...any) (variables map[string]string, err error) {
	variables = map[string]string{}
	for _, target := range targets {
		err = errors.Join(err, applyVariables(target, keysOf(target), variables, warn))
	}
	return variables, err
}

// applyVariables sets those of the keys that have a variable, and adds them to variables. Unlike a value in a configuration
// file, an invalid one is always an error.
func applyVariables(target any, keys []string, variables map[string]string, warn func(string)) (err error) {
	for _, v := range envVariables() {
		key, inFile := v.keyIn(keys)
		if key == "" {
			continue
		}
		if other := variables[key]; other != "" && other != v.name {
			err = errors.Join(err, fmt.Errorf("%s and %s both set %s: remove one of them", other, v.name, key))
			continue
		}
		variables[key] = v.name
		var warning string
		var invalid error
		if inFile {
			v.value, invalid = readValueFile(v.value, settings.Secret(key))
		}
		if invalid == nil {
			warning, invalid = conf.SetVariable(target, key, v.value)
		}
		if warning != "" {
			warn(v.name + ": " + warning)
		}
		if invalid != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", v.name, invalid))
		}
	}
	return err
}

func readValueFile(path string, secret bool) (string, error) {
	value, err := textfile.ReadValue(path)
	if failure, ok := errors.AsType[*os.PathError](err); ok && secret { // the variable may hold the secret instead of a path
		return "", fmt.Errorf("cannot open the file that it names: %w", failure.Err)
	}
	return value, err
}

// checkEnvironment warns about variables that are not a key of any server, or are a security key of another server. It
// fails if one is a misspelled security key. The targets must be loaded.
func checkEnvironment(warn func(string), targets ...any) error {
	variables := envVariables()
	if len(variables) == 0 {
		return nil
	}
	own, all := keysOf(targets...), keysOf(broker.Config{}, namesrv.Config{}, controller.Config{}, proxy.Config{}, replicator.Config{})
	for _, v := range variables {
		if key, _ := v.keyIn(own); key != "" || otherVariable.MatchString(v.name) {
			continue
		}
		name := strings.TrimPrefix(v.name, envPrefix)
		for _, target := range targets {
			if meant := settings.MissedSecurityKey(target, name, v.value); meant != "" {
				return settings.SecurityTypo(v.name, envName(meant))
			}
		}
		if key, _ := v.keyIn(all); key != "" { // several servers often share one environment
			// Only a Broker with a Proxy reads brokerConfigPath, and it has done so before its targets were loaded.
			if settings.Protects(key, v.value) && key != "brokerConfigPath" {
				warn(v.name + ": " + key + " is a security setting that has no effect on this server")
			}
			continue
		}
		if key, _ := v.keyIn(javakeys.Ignored(targets...)); key != "" {
			warn(v.name + ": " + key + " has no effect in rocketd")
		} else if near := settings.NearestName(own, separators.Replace(strings.TrimSuffix(name, envFileSuffix))); near != "" {
			warn("unknown variable " + v.name + ", did you mean " + envName(near) + "?")
		} else {
			warn("unknown variable " + v.name)
		}
	}
	return nil
}

var wordStart = regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z])`)

// envName returns the usual spelling of a key's variable.
func envName(key string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(wordStart.ReplaceAllString(key, "${1}${3}_${2}${4}"), ".", "_"))
}
