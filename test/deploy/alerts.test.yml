# For "promtool test rules". Every series is healthy for at least 20 minutes and then shows a fault.
rule_files: [../../deploy/prometheus/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: 'raftmq_is_leader{cluster="c",node_id="a",node="n0"}'
        values: 1x20 0x30
      - series: 'raftmq_namesrvs_rejecting{cluster="c",node_id="a",node="n0"}'
        values: 0x20 1x30
      - series: 'raftmq_jms_full_queues{cluster="c",node_id="a",node="n0"}'
        values: 0x20 1x30
      - series: 'raftmq_member_unfit{cluster="c",node_id="a",node="n0",member="n1",cause="disk-slow"}'
        values: _x21 1x30
      - series: 'raftmq_task_failing{cluster="c",node_id="a",node="n0",task="pop-redelivery"}'
        values: 0x20 1x30
      - series: 'raftmq_mirror_lag_seconds{cluster="c",node_id="a",node="n0",mirror="m"}'
        values: 0x20 60+60x30
      - series: 'raftmq_mirror_problems{cluster="c",node_id="a",node="n0",mirror="m"}'
        values: 0x20 1x30
      - series: 'raftmq_outbox_messages{cluster="c",node_id="a",node="n0",target="b"}'
        values: 0x20 5+5x30
      - series: 'up{job="raftmq"}'
        values: 1x20 0x30
      - series: 'raftmq_follower_last_contact_seconds{cluster="c",node_id="a",node="n0",follower="n1"}'
        values: 0.1x20 60+60x30
      - series: 'raftmq_follower_lag_bytes{cluster="c",node_id="a",node="n0",follower="n1"}'
        values: 1000x20 300000000x30
      - series: 'raftmq_disk_used_ratio{cluster="c",node_id="a",node="n0"}'
        values: 0.5x20 0.82x30
      - series: 'raftmq_disk_full_in_seconds{cluster="c",node_id="a",node="n0"}'
        values: 900000x20 7200x30
      - series: 'raftmq_unconsumed_deleted_timestamp_seconds{cluster="c",node_id="a",node="n0",topic="t",consumer_group="g"}'
        values: _x28 1680x30
      - series: 'raftmq_topic_rejected_messages_total{cluster="c",node_id="a",node="n0",topic="t",limit="backlog"}'
        values: _x28 1x30
      - series: 'raftmq_lite_overdue{cluster="c",node_id="a",node="n0",topic="t"}'
        values: 0x20 3x30
      - series: 'raftmq_lite_scan_stalled{cluster="c",node_id="a",node="n0",topic="t",consumer_group="g"}'
        values: 0x20 1x30
      - series: 'raftmq_budget_owner_used_ratio{cluster="c",node_id="a",node="n0",budget="topics",owner="shop"}'
        values: 0.5x20 0.9x30
      - series: 'raftmq_budget_refusals_total{cluster="c",node_id="a",node="n0",budget="topics"}'
        values: 0x20 1+1x30
      - series: 'raftmq_tier_up{cluster="c",node_id="a",node="n0"}'
        values: 1x20 0x30
      - series: 'raftmq_tier_pending_bytes{cluster="c",node_id="a",node="n0"}'
        values: 0x17 1000+1000x33
      - series: 'raftmq_tier_failures_total{cluster="c",node_id="a",node="n0",activity="read"}'
        values: 0x20 1+1x30
      - series: 'raftmq_tier_damaged_reads_total{cluster="c",node_id="a",node="n0"}'
        values: 0x20 1+1x30
      - series: 'raftmq_disk_full{cluster="c",node_id="a",node="n0"}'
        values: 0x20 1x30
      - series: 'raftmq_loss_term{cluster="c",node_id="a",node="n0"}'
        values: 3x20 7x30
      - series: 'raftmq_corrupt_ranges{cluster="c",node_id="a",node="n0"}'
        values: 0x20 1x30
      - series: 'raftmq_leader_changes_total{cluster="c",node_id="a",node="n0"}'
        values: 1x20 2+1x30
      - series: 'rocketmq_consumer_lag_latency{cluster="c",node_id="a",node="n0",is_system="false"}'
        values: 100x20 700000x30
      - series: 'rocketmq_send_to_dlq_messages_total{cluster="c",node_id="a",node="n0"}'
        values: _x28 1x30
      - series: 'raftmq_fsync_latency_seconds_bucket{cluster="c",node_id="a",node="n0",le="0.01"}'
        values: 0+100x20 2000x30
      - series: 'raftmq_fsync_latency_seconds_bucket{cluster="c",node_id="a",node="n0",le="1"}'
        values: 0+100x51
      - series: 'raftmq_fsync_latency_seconds_bucket{cluster="c",node_id="a",node="n0",le="+Inf"}'
        values: 0+100x51
      - series: 'raftmq_event_loop_delay_seconds_bucket{cluster="c",node_id="a",node="n0",le="0.01"}'
        values: 0+100x20 2000x30
      - series: 'raftmq_event_loop_delay_seconds_bucket{cluster="c",node_id="a",node="n0",le="1"}'
        values: 0+100x51
      - series: 'raftmq_event_loop_delay_seconds_bucket{cluster="c",node_id="a",node="n0",le="+Inf"}'
        values: 0+100x51
      # n0 is throttled for two minutes at start-up. n1 is always busy, but keeps up.
      - series: 'raftmq_cpu_periods_total{cluster="c",node_id="a",node="n0",level="0"}'
        values: 0+600x51
      - series: 'raftmq_cpu_throttled_periods_total{cluster="c",node_id="a",node="n0",level="0"}'
        values: 0 600 1200x18 1800+600x30
      - series: 'raftmq_event_loop_busy_seconds_total{cluster="c",node_id="a",node="n0"}'
        values: 0+6x20 180+60x30
      - series: 'raftmq_event_loop_delay_seconds_sum{cluster="c",node_id="a",node="n0"}'
        values: 0x20 15+15x30
      - series: 'raftmq_event_loop_delay_seconds_count{cluster="c",node_id="a",node="n0"}'
        values: 0+500x51
      - series: 'raftmq_event_loop_busy_seconds_total{cluster="c",node_id="a",node="n1"}'
        values: 0+59x51
      - series: 'raftmq_event_loop_delay_seconds_sum{cluster="c",node_id="a",node="n1"}'
        values: 0+1x51
      - series: 'raftmq_event_loop_delay_seconds_count{cluster="c",node_id="a",node="n1"}'
        values: 0+500x51
      # Thirty days and 25 minutes after the start.
      - series: 'raftmq_tls_certificate_expiry_timestamp_seconds{certificate="server"}'
        values: 2593500x51
      - series: 'raftmq_tls_certificate_expiry_timestamp_seconds{certificate="ca"}'
        values: 2593500x51
    promql_expr_test:
      - { expr: ALERTS, eval_time: 20m, exp_samples: [] }
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqNoLeader"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqRegistrationRejected"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqNodeDown"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqFollowerUnreachable"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqFollowerLagging"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqDiskFillingUp"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqDiskSpaceLow"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqUnconsumedMessagesDeleted"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqLiteTopicsOverdue"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqLiteScanStalled"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqTopicFull"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqBudgetNearlyFull"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqBudgetExhausted"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqJmsQueueFull"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqMemberUnfit",member="n1",cause="disk-slow"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqTaskFailing"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqTierUnavailable"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqTierUploadsStalled"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqTierReadsFailing"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqTierObjectDamaged"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqDiskFull"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqMessagesLost"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqLogCorrupt"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqFrequentLeaderChanges"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RocketmqConsumerLag"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RocketmqDeadLetters"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqSlowDisk"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqMirrorLagging"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqMirrorProblems"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqHandOverStalled"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqOverloaded"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqCpuThrottled"})
        eval_time: 40m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqEventLoopSaturated"})
        eval_time: 40m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqCertificateExpiring"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqCaExpiring"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
  # Several broker groups: a is the metadata group. The version keeps rising, and the scrapes of b see it a minute late.
  - interval: 1m
    input_series:
      - series: 'raftmq_is_leader{cluster="c",node_id="b"}'
        values: 1x40 stale
      - series: 'raftmq_broker_group_up{cluster="c",node_id="b",broker_group="a"}'
        values: 1x20 0x30
      - series: 'raftmq_broker_group_topics{cluster="c",node_id="b",broker_group="a"}'
        values: 7x51
      - series: 'raftmq_broker_group_info{cluster="c",node_id="b",state="active",metadata_group="a"}'
        values: 1x51
      - series: 'raftmq_broker_group_info{cluster="c",node_id="d",state="joining",metadata_group=""}'
        values: _x21 1x30
      - series: 'raftmq_broker_group_info{cluster="c",node_id="e",state="draining",metadata_group="a"}'
        values: 1x1450
      - series: 'raftmq_metadata_version{cluster="c",node_id="a"}'
        values: 2+1x51
      - series: 'raftmq_metadata_version{cluster="c",node_id="b"}'
        values: 1+1x20 21x30
      - series: 'raftmq_metadata_conflicts{cluster="c",node_id="a"}'
        values: 0x20 1x30
      - series: 'raftmq_static_topic_problems{cluster="c",node_id="a"}'
        values: 0x20 1x30
      - series: 'raftmq_namesrv_up{cluster="c",node_id="b",namesrv="x:9876"}'
        values: 1x20 0x30
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: [] }
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqBrokerGroupMissing"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqMetadataGroupMissing"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqMetadataOutdated"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqSeparateCluster"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqBrokerGroupJoining"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqNameServerMissing"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqNoBrokers"})
        eval_time: 50m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqBrokerGroupDraining"})
        eval_time: 1445m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertstate="firing",alertname="RaftmqStaticTopicStuck"})
        eval_time: 35m
        exp_samples: [{ labels: "{}", value: 1 }]
  - interval: 1m
    input_series:
      - series: 'raftmq_disk_full_in_seconds{cluster="c",node_id="a",node="n0"}'
        values: 7200x20
      - series: 'raftmq_held_bytes{cluster="c",node_id="a",topic="t",consumer_group="g",release="raftmq group reset g --topic t --to-last"}'
        values: 5000000000x20
    alert_rule_test:
      - alertname: RaftmqDiskFillingUp
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: c, node_id: a }
            exp_annotations:
              summary: a will reject sends for lack of disk space in 2h 0m 0s
              description: g holds 5GB of t. To give them up, run "raftmq group reset g --topic t --to-last". Run "raftmq doctor" for all causes.
              runbook_url: docs/operations/runbook.md#raftmqdiskfillingup
  - interval: 1m
    input_series:
      - series: 'raftmq_disk_used_ratio{cluster="c",node_id="a",node="kept"}'
        values: 0.85x20
      - series: 'raftmq_disk_used_ratio{cluster="c",node_id="a",node="full"}'
        values: 0.95x20
      - series: 'raftmq_disk_reclaimable_ratio{cluster="c",node_id="a",node="kept"}'
        values: 0.5x20
    promql_expr_test:
      - expr: count by (node) (ALERTS{alertstate="firing",alertname="RaftmqDiskSpaceLow"})
        eval_time: 15m
        exp_samples: [{ labels: '{node="full"}', value: 1 }]
