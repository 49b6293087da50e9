# SPDX-License-Identifier: Apache-2.0
# The usual alerts, for rule_files of Prometheus. The job that fetches the Brokers' metrics is called rocketmq.
groups:
  - name: rocketmq
    rules:
      - alert: BrokerTakesNoMessages # the second part: it does not run, or opens its store and does not serve yet
        expr: rocketd_ready == 0 or up{job="rocketmq"} unless on (job, instance) rocketd_remoting_connections
        for: 1m
      - alert: SlaveHasNoMaster # if all Brokers of a group say so, none of them takes messages
        expr: rocketd_replication_connected == 0
        for: 1m
      - alert: ConsumersAreBehind # the oldest message that a group has not consumed is 10 minutes old
        expr: rocketmq_consumer_lag_latency_milliseconds{is_system="false"} > 600000
        for: 5m
      - alert: GroupWithoutConsumers
        expr: rocketmq_consumer_lag_messages{is_system="false"} > 0 unless on (cluster, node_id, consumer_group) rocketmq_consumer_connections
        for: 10m
      - alert: DeadLetters # ends early when all are redriven or discarded
        expr: increase(rocketmq_send_to_dlq_messages_total[10m]) > 0 unless on (cluster, node_id, consumer_group) rocketd_dead_letters{letter_state="new"} == 0
      - alert: DeadLettersAreNotHandled # leave out the groups whose dead-letter topic you consume
        expr: rocketd_dead_letters{letter_state="new"} > 0
        for: 1h
      - alert: MessagesDiscarded # a series appears with its first discard, which increase() misses
        expr: increase(rocketd_discarded_messages_total{intended="false"}[10m]) > 0 or (rocketd_discarded_messages_total{intended="false"} > 0 unless rocketd_discarded_messages_total offset 10m)
      - alert: ForgottenPopsAreLate # what consumers have popped and not acknowledged does not come again in time
        expr: max by (cluster, node_id) (rocketmq_pop_revive_latency_milliseconds) > 60000
        for: 5m
      - alert: SendsAreSlow # one in a hundred takes longer than 100 ms
        expr: histogram_quantile(0.99, sum by (cluster, node_id, le) (rate(rocketmq_rpc_latency_milliseconds_bucket{request_code=~"send_(batch_)?message.*"}[5m]))) > 100
        for: 5m
      - alert: SlaveIsMissing # leave it out for masters that have none
        expr: rocketd_slaves < 1
        for: 1m
      - alert: SlaveIsBehind
        expr: max by (cluster, node_id) (rocketd_slave_lag_bytes) > 64e6
        for: 5m
      - alert: ControllerIsRecovering # the replica group has no failover until mqadmin electMaster is run
        expr: max by (cluster, broker_set) (rocketd_controller_recovering) == 1
        for: 1m
      - alert: DiskFillsUp # a Broker deletes consumed messages from 0.85 on, and takes no sends from 0.9 on
        expr: predict_linear(rocketd_store_disk_used_ratio[6h], 24 * 3600) > 0.9
        for: 30m
      - alert: DiskRejectsSends # consumers continue; mqadmin doctor says what fills the disk
        expr: rocketd_store_disk_used_ratio > 0.9
        for: 1m
      - alert: BacklogStopsProducers # start the group's consumers, reset its offsets, or delete it
        expr: rocketd_blocking_backlog_bytes > 0
      - alert: StoreIsDamaged # no replica has supplied a good copy; mqadmin doctor names the damaged file and its messages
        expr: rocketd_store_damaged_bytes > 0
        for: 2m
      - alert: StoreFoundDamage # the disk of this instance has changed data, even if that is repaired by now
        expr: increase(rocketd_store_damage_found_total[1h]) > 0 or sum without (file_kind) (increase(rocketd_store_repairs_total[1h])) > 0
      - alert: ScrubCannotRead # the server log names the file and the error
        expr: increase(rocketd_store_scrub_errors_total[1h]) > 0
      - alert: ArchiveIsFailing # commit log files are kept until they are archived, which can fill the disk
        expr: rocketd_archive_failing == 1
        for: 5m
      - alert: ArchiveDeletionIsPending # a lowered retention time or a clock jump deletes archived messages within 23 hours
        expr: rocketd_archive_pending_deletion_bytes > 0
      - alert: ArchiveIsDamaged # consumers stop at the messages of these objects
        expr: rocketd_archive_damaged_objects > 0
        for: 1m
      - alert: ArchiveLostMessages # a nearly full disk has deleted messages that the archive should keep
        expr: increase(rocketd_archive_lost_messages_total[10m]) > 0
