apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# Prefers a ready pod as the leader to one that is starting, failing or terminating. The overlay "lease" does so
# already. With the others, list the component service-account before this one, and two-containers after it.
# The application can then read every pod of its namespace: see "The right to read pods" in
# deploy/docs/guides/kubernetes.md.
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
          resources: ["pods"]
          verbs: ["get", "watch"]
  - target:
      kind: Deployment
      name: app
    patch: |-
      - op: test
        path: /spec/template/spec/initContainers/0/name
        value: gavel
  - patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: app
      spec:
        template:
          spec:
            initContainers:
              - name: gavel
                env:
                  - name: GAVEL_FOLLOW_POD
                    value: "true"
