apiVersion: v2
name: coterie
description: The Kubernetes operator of Coterie, which gives applications membership, leader election and shared state on localhost.
type: application
version: 0.2.0
appVersion: 0.2.0
# Native sidecars are generally available from 1.33 on.
kubeVersion: ">=1.33.0-0"
keywords: [coordination, consensus, raft, leader-election, sidecar]
