apiVersion: v2
name: gavel-sidecar
description: Templates that add gavel, the leader-election sidecar, to your own chart
type: library
version: 0.18.0
appVersion: "0.18.0"
