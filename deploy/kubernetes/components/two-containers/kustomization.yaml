apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# For clusters without native sidecars, with any store. gavel is an ordinary container that starts before the
# application. Both get SIGTERM at the same time, so gavel has to drain: it keeps the lease until its last answer
# has expired, and longer while an application is attached. Do not use this in a Job: its pod would never complete.
# A pod that shuts down waits at most 30 s for announced work.
# Components apply before patches. If you patch gavel's container, list this in another overlay on top of yours.
patches:
  # A patch of yours may have put another init container first. Naming gavel's moves that back to the front.
  - target:
      kind: Deployment
      name: app
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: app
      spec:
        template:
          spec:
            initContainers:
              - name: gavel
  - target:
      kind: Deployment
      name: app
    patch: |-
      - op: test
        path: /spec/template/spec/initContainers/0/name
        value: gavel
      - op: move
        from: /spec/template/spec/initContainers/0
        path: /spec/template/spec/containers/0
      - op: remove
        path: /spec/template/spec/containers/0/restartPolicy
      # gavel refuses a flag that is given twice, but --drain in your args overrides this variable.
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: GAVEL_DRAIN, value: 20s}
      # SIGTERM follows the hook at once, so the hook has to wait for announced work. For longer work, raise this
      # timeout together with terminationGracePeriodSeconds.
      - op: replace
        path: /spec/template/spec/containers/0/lifecycle/preStop/exec/command
        value: ["/usr/bin/gavelctl", "resign", "--leaving", "--timeout", "30s"]
      # The application starts when the sidecar is ready, whatever its role.
      - op: add
        path: /spec/template/spec/containers/0/lifecycle/postStart
        value:
          exec:
            command: ["/usr/bin/gavel", "wait", "--for", "ready", "--timeout", "30s"]
  - target:
      kind: Deployment
      name: app
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: app
      spec:
        template:
          metadata:
            annotations:
              sidecar.istio.io/nativeSidecar: null
