apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# PostgreSQL. The Secret holds the whole URL, because it contains the password. Add sslmode=verify-full if you
# can. If the role may not create tables, run the files in deploy/sql once. For a new installation, set
# GAVEL_PG_SCHEMA in your own overlay, as in "With kustomize" in deploy/kubernetes/README.md.
#   kubectl create secret generic gavel-store --from-literal=url=postgres://app:SECRET@postgres/app
resources:
  - ../../base
patches:
  - path: store.yaml
  - target:
      kind: NetworkPolicy
      name: app
    patch: |-
      - op: add
        path: /spec/egress/-
        value:
          ports:
            - port: 5432
              protocol: TCP
