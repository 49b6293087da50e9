#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Starts a Broker for apache/rocketmq-operator: environment variables identify the Broker, and a mounted file holds the
# shared configuration.
conf=/tmp/broker.conf
(umask 027 && : >$conf) # it may get passwords
cat "$ROCKETMQ_HOME/conf/broker-common.conf" >$conf
echo >>$conf

# put KEY VALUE: overrides a key of the file.
put() {
	sed -i "/^ *$1 *=/d" $conf
	echo "$1=$2" >>$conf
}
put brokerClusterName "$BROKER_CLUSTER_NAME"
put brokerName "$BROKER_NAME"
put brokerId "$BROKER_ID"
[ -z "${enableControllerMode:-}" ] || put enableControllerMode "$enableControllerMode"
[ -z "${controllerAddr:-}" ] || put controllerAddr "$controllerAddr"
[ -z "${POD_IP:-}" ] || put brokerIP1 "$POD_IP"
[ "$BROKER_ID" = 0 ] || put brokerRole SLAVE

# Once a new master's container runs, the operator copies another master's topics and groups into its store. Wait for that.
[ "$BROKER_ID" != 0 ] || [ -e /root/store/commitlog ] || sleep 5
exec mqbroker -c $conf
