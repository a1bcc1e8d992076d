{{/* Takes the settings, the metadata of both objects, and the name of the pods' ServiceAccount. */}}
{{- define "gavel-sidecar.roleOf" -}}
{{- $metadata := index . 1 }}
{{- $account := last . }}
{{- with first . }}
{{- if include "gavel-sidecar.usesApi" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $metadata | nindent 2 }}
rules:
  {{- if include "gavel-sidecar.usesLease" . }}
  # Kubernetes cannot restrict create to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, patch, watch]
    resourceNames:
      {{- range include "gavel-sidecar.elections" . | splitList "," | compact }}
      - {{ quote . }}
      - {{ print "gavel-jobs." . | quote }}
      {{- end }}
      - gavel-locks
  {{- end }}
  {{- if include "gavel-sidecar.followsPod" . }}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, watch]
  {{- end }}
  {{- if .leaderLabel }}
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ quote $metadata.name }}
subjects:
  - kind: ServiceAccount
    name: {{ quote $account }}
{{- end }}
{{- end }}
{{- end }}
