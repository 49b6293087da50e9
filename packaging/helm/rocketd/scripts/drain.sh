# SPDX-License-Identifier: Apache-2.0
# Drains the replica groups that are about to be removed: those in REMOVED, and the release's other groups that the NameServers list
# but WANTED does not. If no NameServer responds and REMOVED is empty, the upgrade continues, because it may be the repair.
listed=$(mqadmin clusterList -c "$CLUSTER" | grep -E " $RELEASE-[a-z0-9-]+\.$DOMAIN:" | awk '{print $2}' | sort -u)
for group in $(echo "${REMOVED:-} $listed" | tr ' ' '\n' | sort -u); do
	case " $WANTED " in *" $group "*) continue ;; esac
	set -f # DRAIN_OPTIONS is split into words, but is no pattern
	mqadmin drainBroker -b "$group" --timeout "${DRAIN_SECONDS}s" $DRAIN_OPTIONS
done
