apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# For clusters with the Prometheus operator, with any store. The alert rules are in deploy/monitoring. If your
# overlay changes the label app.kubernetes.io/name, change it in the PodMonitor's selector too.
# Leave this component out if you have one PodMonitor for the cluster, or the sidecars are counted twice.
resources:
  - podmonitor.yaml
