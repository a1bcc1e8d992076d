apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# For an application that asks each second, with any store. Another pod takes over if the leader's application has not
# asked for 10 s, because it has crashed or hangs. It must announce longer work: see deploy/docs/guides/polling.md.
# Without this component, a hung application keeps leading. So does a crashed application, unless you use the
# component follow-pod or the overlay "lease".
# List two-containers after this component.
patches:
  - target:
      kind: Deployment
      name: app
    patch: |-
      - op: test
        path: /spec/template/spec/initContainers/0/name
        value: gavel
      - op: add
        path: /spec/template/spec/initContainers/0/env/-
        value: {name: GAVEL_ASK_TIMEOUT, value: 10s}
