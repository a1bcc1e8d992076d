apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# Elects through the Lease "app". Runs as it is: it needs gavel's image, but no Secret and no other service.
resources:
  - ../../base
components:
  - ../../components/service-account
patches:
  - path: store.yaml
  - path: role.yaml
  - path: example.yaml
