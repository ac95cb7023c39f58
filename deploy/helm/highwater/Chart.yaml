apiVersion: v2
name: highwater
description: An event broker that serves gRPC and the Kafka protocol
type: application
version: "0.2.0"
appVersion: "0.2.0"
# A broker's id is the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
maintainers:
  - name: The Highwater authors
