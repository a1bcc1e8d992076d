{{- if and (include "gavel.account" .) (include "gavel.createsAccount" .) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "gavel.account" . | quote }}
  {{- include "gavel.metadata" . | nindent 2 }}
  {{- with get (.Values.serviceAccount | default dict) "annotations" }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if include "gavel.usesApi" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ quote .Release.Name }}
  {{- include "gavel.metadata" . | nindent 2 }}
rules:
  {{- if include "gavel.usesLease" . }}
  # Kubernetes cannot restrict create to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, patch, watch]
    resourceNames:
      {{- range include "gavel.elections" . | splitList "," | compact }}
      - {{ quote . }}
      - {{ print "gavel-jobs." . | quote }}
      {{- end }}
      - gavel-locks
  {{- end }}
  {{- if include "gavel.followsPod" . }}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, watch]
  {{- end }}
  {{- if .Values.leaderLabel }}
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ quote .Release.Name }}
  {{- include "gavel.metadata" . | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ quote .Release.Name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "gavel.account" . | quote }}
{{- end }}
