apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# Labels the leader's pod, and adds the Service app-leader that selects it. With any overlay but "lease", list
# the component service-account before this one. List two-containers after it.
# Two pods can have the label if the old leader couldn't remove its own, because its sidecar or node died or the API
# server was down. The new leader usually removes the stale label. If that fails, the Service keeps sending requests
# to the old pod, until that pod turns unready or its sidecar restarts.
resources:
  - service.yaml
patches:
  # Changes nothing, but fails if the component service-account is missing.
  - patch: |-
      apiVersion: v1
      kind: ServiceAccount
      metadata:
        name: app
  - target:
      kind: Role
      name: app
    patch: |-
      - op: add
        path: /rules/-
        value:
          apiGroups: [""]
          resources: ["pods/status"]
          verbs: ["patch"]
  - target:
      kind: Deployment
      name: app
    patch: |-
      - op: test
        path: /spec/template/spec/initContainers/0/name
        value: gavel
      - op: add
        path: /spec/template/spec/initContainers/0/env/-
        value:
          name: GAVEL_LEADER_LABEL
          value: role=leader
