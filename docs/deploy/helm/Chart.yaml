apiVersion: v2
name: strandline
description: A Kafka-compatible tiered storage gateway, as one node or as a cluster with external PostgreSQL
type: application
version: 0.2.1
# The pod index label and the start ordinal of a StatefulSet are on by default from 1.28.
kubeVersion: ">=1.28.0-0"
