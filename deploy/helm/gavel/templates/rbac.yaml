{{- $sidecar := include "gavel.settings" . | fromJson }}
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
{{- $metadata := set (include "gavel.metadata" . | fromYaml) "name" .Release.Name }}
{{ include "gavel-sidecar.roleOf" (list $sidecar $metadata (include "gavel.account" .)) }}
