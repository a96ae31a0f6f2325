apiVersion: v2
name: levada
description: A Kafka-compatible broker with Kafka Connect connectors, or Connect workers for an existing Kafka cluster
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.25.0-0"
keywords: [kafka, kafka-connect, cdc, debezium]
