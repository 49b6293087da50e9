#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Prints the path of nats-server for `make bench-nats`, and builds it from source on first use.
home=$(cd "$(dirname "$(readlink -f "$0")")/../.." && pwd -P) || exit 1
die() {
	echo "$*" >&2
	exit 1
}
. "$home/bin/build.sh"
have_go
go_caches
nats_version=v2.15.3
tool github.com/nats-io/nats-server/v2 "$nats_version" || die "Cannot install nats-server $nats_version."
