// SPDX-License-Identifier: Apache-2.0

// javadefaults.go: the defaults that Apache RocketMQ has written to broker.conf, where they override those of rocketd.

package migrate

import "strings"

// unsafeJavaDefaults are the defaults of Apache RocketMQ with which messages can be lost.
var unsafeJavaDefaults = []string{
	"flushDiskType=ASYNC_FLUSH", "fileReservedTime=72", "cleanFileForciblyEnable=true", "inSyncReplicas=1", "minInSyncReplicas=1", "transactionCheckMax=15",
}

// writtenJavaDefaults returns the unsafeJavaDefaults that b sets. It returns nil for a single one, which is likely the operator's choice.
func (b *Broker) writtenJavaDefaults() (written []string) {
	for _, setting := range unsafeJavaDefaults {
		if key, value, _ := strings.Cut(setting, "="); b.sets(key) && b.value(key) == value {
			written = append(written, setting)
		}
	}
	if len(written) == 1 {
		return nil
	}
	return written
}

func javaDefaults(written []string) rule {
	return rule{
		id: "config-java-defaults",
		effect: "Apache RocketMQ writes all its defaults to broker.conf at any updateBrokerConfig. These override the safe defaults of rocketd, " +
			"so messages can be lost: " + listOf(written) + ".",
		action: "remove each of these keys that you have not chosen yourself.",
	}
}
