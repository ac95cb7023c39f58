# Alert rules for Highwater brokers. The metrics are described in docs/reference/metrics.md.
# Clusters in one Prometheus are kept apart by the label `cluster` of their targets, or by their jobs.
# `promtool test rules alerts_test.yml` tests the rules.
groups:
  - name: highwater
    rules:
      # A target is a broker if it showed a broker's metrics within a day. The alert itself remembers that for
      # longer outages. One that has never answered is known only by the name of its job.
      - alert: HighwaterBrokerDown
        expr: |
          up == 0 and on (cluster, job, instance) (
            last_over_time(highwater_ready[1d])
            or ALERTS{alertname="HighwaterBrokerDown"}
            or up{job="highwater"}
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} does not respond"
          description: "Its process may be gone: see its log, and /livez."

      - alert: HighwaterBrokerNotReady
        expr: highwater_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} serves no clients"
          description: "GET /readyz on its HTTP listener says why."

      - alert: HighwaterDataDirectoryFailed
        expr: highwater_data_directory_failed == 1
        labels: { severity: critical }
        annotations:
          summary: "The data directory of {{ $labels.instance }} failed"
          description: "A write or a sync of the journal failed. Nothing is acknowledged any more, reads continue. Check the disk, then restart the broker."

      - alert: HighwaterLogFailedOrDamaged
        expr: highwater_failed_logs > 0 or highwater_damaged_logs > 0 or highwater_partitions{state="failed"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} logs of {{ $labels.instance }} failed or are corrupt"
          description: "Those partitions take no records. `highwater cluster health` says which they are and what to do."

      - alert: HighwaterDamageNotRepaired
        expr: highwater_damaged_ranges > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} ranges of stored data on {{ $labels.instance }} are corrupt"
          description: "They could not be fetched from other replicas. `highwater cluster health` says why, and what to do."

      - alert: HighwaterObjectStorageFails
        expr: highwater_remote_findings > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot use the cluster's bucket, or misses objects in it"
          description: "Evicted records may be unreadable, and new ones stay on the disk. `highwater cluster health` says why, and what to do."

      - alert: HighwaterBackupIsOld
        expr: time() - max by (cluster, job) (highwater_remote_point_timestamp_seconds > 0) > 3600
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The newest consistent restore point is {{ $value | humanizeDuration }} old"
          description: "A restore would lack what came later. `highwater cluster health` says why."

      # Each broker reports on the whole cluster, so one remaining broker is enough.
      - alert: HighwaterPartitionsWithoutLeader
        expr: max by (cluster, job) (highwater_partitions_without_leader) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are neither written nor read: they have no leader"
          description: "Coordinators of consumer groups count, too. Too few of their replicas vote, or they do not reach each other. `highwater cluster health` says why, and what helps."

      - alert: HighwaterNoController
        expr: max by (cluster, job) (highwater_controller_broker_id) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No broker leads the controller"
          description: "A majority of its voters is not up. Topics cannot be changed and no broker can join; partitions with leaders continue. Start the brokers that are down."

      - alert: HighwaterTooFewInSync
        expr: highwater_partitions_below_min_insync > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} refuse records as NOT_ENOUGH_REPLICAS"
          description: "Fewer replicas keep up than the topics' min.insync.replicas wants. Start the brokers that are down."

      - alert: HighwaterUnderReplicated
        expr: highwater_under_replicated_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} have replicas that are not in sync"
          description: "A broker is down, or does not keep up. `highwater topic explain` says which; stop no other broker meanwhile."

      # Moves pass through such placements, hence the long wait.
      - alert: HighwaterPartitionsDependOnOneRack
        expr: max by (cluster, job) (highwater_rack_exposed_partitions) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions would lose their majority with one rack"
          description: "The racks allow a better placement. Coordinators count, too. See `highwater cluster health`; `highwater cluster move` moves replicas."

      - alert: HighwaterControllerDependsOnOneRack
        expr: max by (cluster, job) (highwater_rack_exposed_controller) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The controller would lose its majority with one rack"
          description: "The racks allow a better choice of its voters. See `highwater cluster health`."

      - alert: HighwaterCriticalFinding
        expr: highwater_health_findings{state="critical"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} critical findings"
          description: "Something does not work: `highwater cluster health` says what it is and what to do."

      - alert: HighwaterHealthFinding
        expr: highwater_health_findings{state!="critical"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} findings ({{ $labels.state }})"
          description: "`highwater cluster health` says what they are."

      - alert: HighwaterDiskFull
        expr: highwater_disk_refusing == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses records: its disk is full"
          description: "Free space, or delete or trim topics, or lower their retention. It resumes automatically."

      - alert: HighwaterDiskFillsUp
        expr: |
          predict_linear(highwater_disk_free_bytes[2h], 8 * 3600) < highwater_disk_floor_bytes
          and highwater_disk_refusing == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within 8 hours"
          description: "At the rate of the last two hours. Records will be refused then."

      # The clock that is wrong differs from all others, so that the least difference names it.
      - alert: HighwaterClockIsWrong
        expr: min by (cluster, job, broker) (abs(highwater_peer_clock_difference_seconds)) > 30
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of broker {{ $labels.broker }} is {{ $value | humanizeDuration }} off"
          description: "Check its time service. From 5 minutes on nothing is removed there by age."

      - alert: HighwaterSyncsAreSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, job, instance, le) (rate(highwater_journal_sync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }} (99th percentile)"
          description: "Every acknowledgement waits for one: the disk is slow or shared with something busy."

      - alert: HighwaterProduceIsSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, job, instance, le) (rate(highwater_produce_acknowledgement_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Producers of {{ $labels.instance }} wait {{ $value | humanizeDuration }} for an acknowledgement (99th percentile)"
          description: "Compare sync and turn times, and the mailboxes of the shards, on the dashboard."

      - alert: HighwaterRequestsFail
        expr: |
          sum by (cluster, job, instance, method) (rate(highwater_request_errors_total{reason=~"STORAGE_ERROR|DATA_LOSS|UNKNOWN_SERVER_ERROR|REQUEST_TIMED_OUT"}[5m])) > 0.1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.method }} fails on {{ $labels.instance }}, {{ $value | humanize }} times a second"
          description: "These reasons are the broker's fault, not the client's. Its log says more."

      - alert: HighwaterRequestsAreThrottled
        expr: sum by (cluster, job, instance) (rate(highwater_request_errors_total{reason="THROTTLED"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} turns requests away: a limit is used up"
          description: "See request memory and mailboxes on the dashboard. The responses name the limit."

      - alert: HighwaterMemoryBudgetIsUsedUp
        expr: highwater_request_memory_bytes / highwater_request_memory_limit_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Requests hold {{ $value | humanizePercentage }} of the memory that they may (requests.memory_bytes)"
          description: "Requests wait or are refused. Clients that read slowly, or large batches of many, hold it."

      - alert: HighwaterConnectionsAreRefused
        expr: rate(highwater_connections_refused_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} closes new connections of its {{ $labels.listener }} listener"
          description: "As many as may be are open (server.*.max_connections)."

      - alert: HighwaterCertificateExpires
        expr: highwater_tls_certificate_expires_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Replace the files that server.tls.certificate and server.tls.key name: the broker reads them again by itself. After it has expired, nobody connects."

      - alert: HighwaterFileDescriptorsRunOut
        expr: highwater_process_open_fds / highwater_process_max_fds > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "Raise the limit (`ulimit -n`, LimitNOFILE= of systemd)."

      - alert: HighwaterCheckpointsFail
        expr: increase(highwater_checkpoint_failures_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A checkpoint of {{ $labels.instance }} failed"
          description: "It is tried again. While none succeeds the journal grows, and writing stops when it is full. The log says why."

      # These three need /metrics/groups. A group is measured by the broker that coordinates it, which another one may be by now.
      # Unused groups keep their offsets for a while and are behind, too: those have no members.
      - alert: HighwaterGroupIsBehind
        expr: |
          max by (cluster, job, group, topic) (highwater_group_topic_lag_seconds) > 300
          and on (cluster, job, group) max by (cluster, job, group) (highwater_group_size) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in topic {{ $labels.topic }}"
          description: "`highwater group explain {{ $labels.group }}` says where it stands still and why. Choose a limit that fits what the group is for."

      - alert: HighwaterGroupLostItsMembers
        expr: |
          max by (cluster, job, group) (highwater_group_size) == 0
          and avg_over_time(max by (cluster, job, group) (highwater_group_size)[6h:1m]) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has no members any more"
          description: "It had some for most of the last hours. Where it was not stopped on purpose, its programs are down."

      - alert: HighwaterGroupLagGrows
        expr: |
          deriv(max by (cluster, job, group, topic) (highwater_group_topic_lag_records)[30m:1m]) > 0
          and max by (cluster, job, group, topic) (highwater_group_topic_lag_records) > 100000
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} falls behind in topic {{ $labels.topic }} by {{ $value | humanize }} records a second"
          description: "It handles fewer records than are written: give it more members, up to one per partition, or see what holds those up with `highwater group explain {{ $labels.group }}`."

      # These five need /metrics/groups, too. A queue is shown by the leader of its partition, and keeps its counts under the next one.
      - alert: HighwaterDeadLettersAreBlocked
        expr: max by (cluster, job, group, topic) (highwater_queue_dead_letters_blocked) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Share group {{ $labels.group }} cannot write its dead letters of topic {{ $labels.topic }}"
          description: "They stay in the queue and are tried again, and with order by key they hold up their keys. `highwater group explain {{ $labels.group }}` shows the error."

      - alert: HighwaterQueueExhaustsJobs
        expr: |
          sum by (cluster, job, group, topic) (
            increase(max by (cluster, job, group, topic, partition) (highwater_queue_outcomes_total{outcome="exhausted"})[30m:1m])
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: "Jobs of topic {{ $labels.topic }} have reached the delivery limit of share group {{ $labels.group }}"
          description: "`highwater queue dead {{ $labels.group }}` lists them, and `--replay` runs them again."

      - alert: HighwaterQueueKeepsDeadLetters
        expr: sum by (cluster, job, group, topic) (highwater_queue_dead_letters) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Share group {{ $labels.group }} keeps {{ $value }} dead letters of topic {{ $labels.topic }}"
          description: "Retention waits for them. List them with `highwater queue dead {{ $labels.group }}`, and add `--replay` or `--discard`."

      - alert: HighwaterQueueLostRecords
        expr: |
          sum by (cluster, job, group, topic) (
            increase(max by (cluster, job, group, topic, partition) (highwater_queue_outcomes_total{outcome="lost"})[30m:1m])
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: "Share group {{ $labels.group }} has lost records of topic {{ $labels.topic }}"
          description: "Retention or a trim deleted them before they were done. Keep enough workers running, and check the topic's retention.bytes and retention.wait.for.queues."

      # Share groups never expire, so this also finds one that nobody uses any more.
      - alert: HighwaterQueueHasOldRecords
        expr: max by (cluster, job, group, topic) (highwater_queue_oldest_record_age_seconds) > 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Share group {{ $labels.group }} has not finished a record of topic {{ $labels.topic }} that is {{ $value | humanizeDuration }} old"
          description: "`highwater group explain {{ $labels.group }}` says why. Choose a limit above the group's delays and back-off, and delete a group that is no longer used."
