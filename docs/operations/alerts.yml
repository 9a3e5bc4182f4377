# What is worth an alarm, as rules for Prometheus: rule_files: ['alerts.yml']. docs/reference/metrics.md has the figures.
# The job is called raftmq. Nodes are not asked at once: "for" is longer than two scrapes are apart.
groups:
  - name: raftmq
    rules:
      - alert: RaftmqNoLeader
        expr: sum by (cluster, node_id) (raftmq_is_leader) != 1
        for: 1m
        annotations:
          summary: "{{ $labels.node_id }} has no leader: nobody can send"
          todo: A majority of its voters has to be there. Their logs say who is missing; start those again.
      - alert: RaftmqRegistrationRejected
        expr: raftmq_namesrvs_rejecting > 0
        for: 1m
        annotations:
          summary: "A name server rejects {{ $labels.instance }}: clients that use it cannot find this node"
          todo: The node's log and raftmq status give the reason, such as a wrong cluster secret or a rival master (docs/operations/name-servers.md).
      - alert: RaftmqNodeAway
        expr: up{job="raftmq"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          todo: Start it again, or put another in its place (docs/operations/membership.md). One of three may be away, and no more.
      - alert: RaftmqMemberAway
        expr: raftmq_follower_silence_ms > 10000
        for: 1m
        annotations:
          summary: "{{ $labels.follower }} of {{ $labels.node_id }} is not heard by its leader"
          todo: Where the node runs, look at the way between the two, and for "a peer refuses this node" in its log.
      - alert: RaftmqMemberBehind
        expr: raftmq_follower_lag_bytes > 256e6 or raftmq_filled == 0 or raftmq_trusted == 0
        for: 10m
        annotations:
          summary: A member of {{ $labels.node_id }} has not what the others have, and would not help if one more were lost
          todo: It catches up by itself. Restart no other node meanwhile; look at its disk and its network where it does not.
      - alert: RaftmqDiskFills
        expr: raftmq_disk_used_ratio > 0.8
        for: 5m
        annotations:
          summary: The disk of {{ $labels.node_id }} {{ $labels.node }} is {{ $value | humanizePercentage }} full
          todo: Make room, or lower fileReservedTime. From diskSpaceCleanForciblyRatio on messages go that nobody may have read.
      - alert: RaftmqDiskFull
        expr: raftmq_disk_full == 1
        annotations:
          summary: "{{ $labels.node_id }} {{ $labels.node }} takes no writes: its disk is full"
          todo: Make room. It goes on by itself.
      - alert: RaftmqMessagesLost
        expr: max by (cluster, node_id) (delta(raftmq_loss_term[1h])) > 0
        for: 5m
        annotations:
          summary: An election of {{ $labels.node_id }} may have lost acknowledged messages
          todo: raftmq status says how much, and raftmq lost sends what was set aside again (docs/concepts/durability.md).
      - alert: RaftmqMessagesRotten
        expr: raftmq_bad_ranges > 0 or raftmq_rotten_messages_total > 0
        for: 10m
        annotations:
          summary: The log of {{ $labels.node_id }} {{ $labels.node }} is damaged, and no other node has what was there
          todo: Replace the disk. Start a member of a group with an empty one; of a node by itself keep what it has first.
      - alert: RocketmqConsumersBehind
        expr: rocketmq_consumer_lag_latency{is_system="false"} > 600e3
        for: 5m
        annotations:
          summary: "{{ $labels.consumer_group }} is {{ $value | humanize }} ms behind in {{ $labels.topic }}"
          todo: raftmq group show says in which queues, raftmq group clients what its consumers do.
      - alert: RocketmqDeadLetters
        expr: >-
          increase(rocketmq_send_to_dlq_messages_total[10m]) > 0
          or (rocketmq_send_to_dlq_messages_total unless rocketmq_send_to_dlq_messages_total offset 10m)
        annotations:
          summary: A group has given up messages, which are in {{ $labels.topic }}
          todo: raftmq dlq list shows them, and raftmq dlq resend sends them to the group again.
