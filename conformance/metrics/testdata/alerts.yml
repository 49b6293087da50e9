# SPDX-License-Identifier: Apache-2.0
# Test cases for the alert rules in conf/monitoring, run by promtool test rules. Two clusters have a
# Broker of the same name; staging is healthy in every case.
rule_files: [../../../conf/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a running Broker that accepts no messages, and a Broker that is down
    interval: 1m
    input_series:
      - {series: 'rocketd_ready{cluster="prod", node_id="broker-a"}', values: 1 0x9}
      - {series: 'rocketd_ready{cluster="staging", node_id="broker-a"}', values: 1x10}
      - {series: 'up{job="rocketmq", instance="broker-b:5557"}', values: 1 0x9}
      - {series: 'rocketd_remoting_connections{job="rocketmq", instance="broker-b:5557"}', values: 5 stale}
      - {series: 'up{job="rocketmq", instance="broker-c:5557"}', values: 1x10} # running, but still opening its store
      - {series: 'rocketd_remoting_connections{job="rocketmq", instance="broker-c:5557"}', values: 5 stale _x3 5x5}
      - {series: 'up{job="rocketmq", instance="broker-d:5557"}', values: 1x10}
      - {series: 'rocketd_remoting_connections{job="rocketmq", instance="broker-d:5557"}', values: 0x10}
    alert_rule_test:
      - {eval_time: 1m, alertname: BrokerTakesNoMessages}
      - eval_time: 2m
        alertname: BrokerTakesNoMessages
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}
          - exp_labels: {job: rocketmq, instance: "broker-b:5557"}
          - exp_labels: {job: rocketmq, instance: "broker-c:5557"}
      - eval_time: 8m
        alertname: BrokerTakesNoMessages
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}
          - exp_labels: {job: rocketmq, instance: "broker-b:5557"}

  - name: a group that cannot elect a master, and a slave that follows one
    interval: 1m
    input_series:
      - {series: 'rocketd_replication_connected{cluster="prod", node_id="broker-a"}', values: 1 0x9}
      - {series: 'rocketd_ready{cluster="prod", node_id="broker-a"}', values: 1x10}
      - {series: 'rocketd_replication_connected{cluster="staging", node_id="broker-a"}', values: 1x10}
    alert_rule_test:
      - {eval_time: 1m, alertname: SlaveHasNoMaster}
      - eval_time: 2m
        alertname: SlaveHasNoMaster
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: controllers that have lost the state of a replica group
    interval: 1m
    input_series:
      - {series: 'rocketd_controller_recovering{cluster="prod", broker_set="broker-a", peer_id="n0"}', values: 0 1x9}
      - {series: 'rocketd_controller_recovering{cluster="prod", broker_set="broker-a", peer_id="n1"}', values: 0 1x9}
      - {series: 'rocketd_controller_recovering{cluster="staging", broker_set="broker-a", peer_id="n0"}', values: 0x10}
    alert_rule_test:
      - {eval_time: 1m, alertname: ControllerIsRecovering}
      - eval_time: 2m
        alertname: ControllerIsRecovering
        exp_alerts:
          - exp_labels: {cluster: prod, broker_set: broker-a}

  - name: a group whose oldest message becomes older than ten minutes
    interval: 1m
    input_series:
      - {series: 'rocketmq_consumer_lag_latency_milliseconds{consumer_group="billing", is_system="false"}', values: 0+60000x30}
      - {series: 'rocketmq_consumer_lag_latency_milliseconds{consumer_group="CID_RMQ_SYS_TRANS", is_system="true"}', values: 0+60000x30}
      - {series: 'rocketmq_consumer_lag_latency_milliseconds{consumer_group="shipping", is_system="false"}', values: 600000x30}
    alert_rule_test:
      - {eval_time: 15m, alertname: ConsumersAreBehind}
      - eval_time: 16m
        alertname: ConsumersAreBehind
        exp_alerts:
          - exp_labels: {consumer_group: billing, is_system: "false"}

  - name: a group without consumers, while a group of the same name in another cluster has one
    interval: 1m
    input_series:
      - {series: 'rocketmq_consumer_lag_messages{cluster="prod", node_id="broker-a", consumer_group="billing", is_system="false"}', values: 5x20}
      - {series: 'rocketmq_consumer_lag_messages{cluster="staging", node_id="broker-a", consumer_group="billing", is_system="false"}', values: 5x20}
      - {series: 'rocketmq_consumer_connections{cluster="staging", node_id="broker-a", consumer_group="billing"}', values: 1x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: GroupWithoutConsumers
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a, consumer_group: billing, is_system: "false"}

  - name: the first dead letter of a group
    interval: 1m
    input_series:
      - {series: 'rocketmq_send_to_dlq_messages_total{topic="Orders", consumer_group="billing"}', values: 0x5 1x20}
      - {series: 'rocketmq_send_to_dlq_messages_total{topic="Orders", consumer_group="shipping"}', values: 7x25}
    alert_rule_test:
      - {eval_time: 5m, alertname: DeadLetters}
      - eval_time: 6m
        alertname: DeadLetters
        exp_alerts:
          - exp_labels: {topic: Orders, consumer_group: billing}
      - {eval_time: 20m, alertname: DeadLetters}

  - name: dead letters that are redriven, and others that stay new
    interval: 1m
    input_series:
      - {series: 'rocketmq_send_to_dlq_messages_total{topic="Orders", consumer_group="billing"}', values: 0x5 1x70}
      - {series: 'rocketd_dead_letters{consumer_group="billing", letter_state="new"}', values: 0x5 1x1 0x70}
      - {series: 'rocketd_dead_letters{consumer_group="shipping", letter_state="new"}', values: 7x75}
    alert_rule_test:
      - {eval_time: 9m, alertname: DeadLetters}
      - eval_time: 70m
        alertname: DeadLettersAreNotHandled
        exp_alerts:
          - exp_labels: {consumer_group: shipping, letter_state: new}

  - name: the first discarded message of a group
    interval: 1m
    input_series:
      - {series: 'rocketd_discarded_messages_total{cause="retention", topic="Orders", consumer_group="billing", intended="false"}', values: _x5 3x20}
      - {series: 'rocketd_discarded_messages_total{cause="rolled-back", topic="Orders", intended="true"}', values: 0+1x25}
    alert_rule_test:
      - eval_time: 6m
        alertname: MessagesDiscarded
        exp_alerts:
          - exp_labels: {cause: retention, topic: Orders, consumer_group: billing, intended: "false"}
      - {eval_time: 20m, alertname: MessagesDiscarded}

  - name: a POP revive queue is stalled
    interval: 1m
    input_series:
      - {series: 'rocketmq_pop_revive_latency_milliseconds{cluster="prod", node_id="broker-a", queue_id="0"}', values: 0+60000x10}
      - {series: 'rocketmq_pop_revive_latency_milliseconds{cluster="prod", node_id="broker-a", queue_id="1"}', values: 3000x10}
      - {series: 'rocketmq_pop_revive_latency_milliseconds{cluster="staging", node_id="broker-a", queue_id="0"}', values: 3000x10}
    alert_rule_test:
      - eval_time: 10m
        alertname: ForgottenPopsAreLate
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: sends of many messages at once take longer than 100 ms
    interval: 1m
    input_series:
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="prod", node_id="broker-a", request_code="send_batch_message", le="100"}', values: 0+90x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="prod", node_id="broker-a", request_code="send_batch_message", le="1000"}', values: 0+100x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="prod", node_id="broker-a", request_code="send_batch_message", le="+Inf"}', values: 0+100x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: SendsAreSlow
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: one in ten sends takes longer than 100 ms, and in another cluster none of very many
    interval: 1m
    input_series:
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="prod", node_id="broker-a", request_code="send_message_v2", le="100"}', values: 0+90x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="prod", node_id="broker-a", request_code="send_message_v2", le="1000"}', values: 0+100x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="prod", node_id="broker-a", request_code="send_message_v2", le="+Inf"}', values: 0+100x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="staging", node_id="broker-a", request_code="send_message_v2", le="100"}', values: 0+90000x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="staging", node_id="broker-a", request_code="send_message_v2", le="1000"}', values: 0+90000x20}
      - {series: 'rocketmq_rpc_latency_milliseconds_bucket{cluster="staging", node_id="broker-a", request_code="send_message_v2", le="+Inf"}', values: 0+90000x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: SendsAreSlow
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: a master loses its slave
    interval: 1m
    input_series:
      - {series: 'rocketd_slaves{cluster="prod", node_id="broker-a"}', values: 1 0x9}
      - {series: 'rocketd_slaves{cluster="staging", node_id="broker-a"}', values: 1x10}
    alert_rule_test:
      - {eval_time: 1m, alertname: SlaveIsMissing}
      - eval_time: 2m
        alertname: SlaveIsMissing
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: one of two slaves is behind
    interval: 1m
    input_series:
      - {series: 'rocketd_slave_lag_bytes{cluster="prod", node_id="broker-a", slave="10.0.0.2"}', values: 70000000x10}
      - {series: 'rocketd_slave_lag_bytes{cluster="prod", node_id="broker-a", slave="10.0.0.3"}', values: 0x10}
      - {series: 'rocketd_slave_lag_bytes{cluster="staging", node_id="broker-a", slave="10.0.0.9"}', values: 0x10}
    alert_rule_test:
      - eval_time: 5m
        alertname: SlaveIsBehind
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: a disk that will be full in less than a day, and one that has room for two
    interval: 10m
    input_series:
      - {series: 'rocketd_store_disk_used_ratio{cluster="prod", node_id="broker-a"}', values: 0.3+0.005x36}
      - {series: 'rocketd_store_disk_used_ratio{cluster="staging", node_id="broker-a"}', values: 0.3+0.001x36}
    alert_rule_test:
      - eval_time: 6h
        alertname: DiskFillsUp
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: an archive that keeps failing, and one that recovers
    interval: 1m
    input_series:
      - {series: 'rocketd_archive_failing{cluster="prod", node_id="broker-a"}', values: 1x10}
      - {series: 'rocketd_archive_failing{cluster="staging", node_id="broker-a"}', values: 1 1 0 1x7}
    alert_rule_test:
      - eval_time: 6m
        alertname: ArchiveIsFailing
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}

  - name: a retention time is lowered, and then restored
    interval: 1m
    input_series:
      - {series: 'rocketd_archive_pending_deletion_bytes{cluster="prod", node_id="broker-a"}', values: 0 500 500 0 0}
    alert_rule_test:
      - eval_time: 2m
        alertname: ArchiveDeletionIsPending
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}
      - {eval_time: 4m, alertname: ArchiveDeletionIsPending}

  - name: an archive has a damaged object, and loses messages once
    interval: 1m
    input_series:
      - {series: 'rocketd_archive_damaged_objects{cluster="prod", node_id="broker-a"}', values: 0 1x20}
      - {series: 'rocketd_archive_damaged_objects{cluster="staging", node_id="broker-a"}', values: 0x20}
      - {series: 'rocketd_archive_lost_messages_total{cluster="prod", node_id="broker-a"}', values: 0 0 50x20}
    alert_rule_test:
      - eval_time: 3m
        alertname: ArchiveIsDamaged
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}
      - eval_time: 3m
        alertname: ArchiveLostMessages
        exp_alerts:
          - exp_labels: {cluster: prod, node_id: broker-a}
      - {eval_time: 20m, alertname: ArchiveLostMessages}

  - name: a backlog fills a disk, and is then consumed
    interval: 1m
    input_series:
      - {series: 'rocketd_store_disk_used_ratio{node_id="broker-a"}', values: 0.88 0.91x5 0.5x20}
      - {series: 'rocketd_blocking_backlog_bytes{node_id="broker-a", topic="orders", consumer_group="billing"}', values: 9000x5 stale}
    alert_rule_test:
      - eval_time: 3m
        alertname: BacklogStopsProducers
        exp_alerts:
          - exp_labels: {node_id: broker-a, topic: orders, consumer_group: billing}
      - eval_time: 3m
        alertname: DiskRejectsSends
        exp_alerts:
          - exp_labels: {node_id: broker-a}
      - {eval_time: 10m, alertname: BacklogStopsProducers}
      - {eval_time: 10m, alertname: DiskRejectsSends}

  - name: one slave repairs its files, and a single Broker cannot
    interval: 1m
    input_series:
      - {series: 'rocketd_store_damaged_bytes{node_id="broker-a", instance="slave"}', values: 0 300 0x80}
      - {series: 'rocketd_store_damaged_bytes{node_id="broker-b", instance="single"}', values: 0 300x80}
      - {series: 'rocketd_store_damage_found_total{node_id="broker-a", instance="master"}', values: 0x80}
      - {series: 'rocketd_store_damage_found_total{node_id="broker-b", instance="single"}', values: 0 1x80}
      - {series: 'rocketd_store_repairs_total{node_id="broker-a", instance="slave", file_kind="index"}', values: 0 1x80}
      - {series: 'rocketd_store_scrub_errors_total{node_id="broker-b", instance="single"}', values: 0 2x80}
    alert_rule_test:
      - eval_time: 4m
        alertname: StoreIsDamaged
        exp_alerts:
          - exp_labels: {node_id: broker-b, instance: single}
      - eval_time: 4m
        alertname: StoreFoundDamage
        exp_alerts:
          - exp_labels: {node_id: broker-a, instance: slave}
          - exp_labels: {node_id: broker-b, instance: single}
      - eval_time: 4m
        alertname: ScrubCannotRead
        exp_alerts:
          - exp_labels: {node_id: broker-b, instance: single}
      - {eval_time: 70m, alertname: StoreFoundDamage}
