replicas: 3
# Default: the name of the release. Separate several names with commas.
election: ""
terminationGracePeriodSeconds: 30
imagePullSecrets: []
podAnnotations: {}
nodeSelector: {}
tolerations: []

# Your application: any fields of a container. It gets gavel's socket in /run/gavel.
# Without an image, an example from gavel's own image runs.
app:
  securityContext:
    runAsUser: 10001
    runAsGroup: 10001
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities:
      drop: [ALL]
# For app.volumeMounts and gavel.volumeMounts.
volumes: []
# The application's port, for the network policy and the leader's Service.
port: 8080

gavel:
  image:
    repository: gavel
    # Default: the chart's appVersion.
    tag: ""
  # false: an ordinary container, for Kubernetes before 1.29.
  nativeSidecar: true
  # More options of `gavel run`, such as [--ttl, 30s].
  args: []
  # For example the files of --tls-ca.
  volumeMounts: []
  # There is no CPU limit, because throttling delays renewals.
  resources:
    requests:
      cpu: 10m
      memory: 24Mi
    limits:
      memory: 64Mi

store:
  # As for --store, without a password. "kubernetes" is a Lease in the namespace of the release.
  url: kubernetes
  # A Secret with the key "password". For PostgreSQL, use urlSecret.
  passwordSecret: ""
  # Instead of both: a Secret with the whole URL in the key "url".
  urlSecret: ""

# KEY=VALUE, such as role=leader. Labels the leader's pod, and adds the Service RELEASE-leader that selects it.
leaderLabel: ""

# Allows the application's port and metrics in, and DNS and the store out.
networkPolicy:
  enabled: true
  monitoringNamespace: monitoring
  # Default: those in store.url, and the usual ones of its scheme.
  storePorts: []
  apiServerPorts: [443, 6443]
  # More rules, for what your application connects to.
  egress: []

# Needs the Prometheus operator.
podMonitor:
  enabled: false
