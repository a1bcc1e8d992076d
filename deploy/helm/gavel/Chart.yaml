apiVersion: v2
name: gavel
description: An application whose replicas elect a leader, with gavel as their sidecar
type: application
version: 0.18.0
appVersion: "0.18.0"
dependencies:
  # Its source is in charts/, so there is nothing to download.
  - {name: gavel-sidecar, version: "*"}
