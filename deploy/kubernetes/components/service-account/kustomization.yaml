apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# Lets the pods reach the API server, with a Role that is still empty. The overlay "lease" includes this.
resources:
  - rbac.yaml
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: app
      spec:
        template:
          spec:
            serviceAccountName: app
            automountServiceAccountToken: true
  # Most network plugins see the server's own port, not that of its Service. If yours is another one, add it:
  #   kubectl get endpointslice kubernetes --namespace default
  - target:
      kind: NetworkPolicy
      name: app
    patch: |-
      - op: add
        path: /spec/egress/-
        value:
          ports:
            - port: 443
              protocol: TCP
            - port: 6443
              protocol: TCP
