apiVersion: v2
name: raftmq
description: A RocketMQ-compatible message broker with Raft replication
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.25.0-0"
keywords: [rocketmq, message-queue, raft]
