{{- define "gavel.selector" -}}
app.kubernetes.io/name: {{ quote .Release.Name }}
{{- end }}

{{/* The metadata of an object, except its name. */}}
{{- define "gavel.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "gavel.selector" . | nindent 2 }}
  app.kubernetes.io/instance: {{ quote .Release.Name }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "gavel.image" -}}
{{ .Values.gavel.image.repository }}:{{ .Values.gavel.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "gavel.elections" -}}
{{ .Values.election | default .Release.Name }}
{{- end }}

{{/* The next two are empty for false. */}}
{{- define "gavel.usesLease" -}}
{{ if and (eq .Values.store.url "kubernetes") (not .Values.store.urlSecret) }}true{{ end }}
{{- end }}

{{- define "gavel.usesApi" -}}
{{ if or (include "gavel.usesLease" .) .Values.leaderLabel }}true{{ end }}
{{- end }}

{{/* The ports of a store other than a Lease, as a JSON array. */}}
{{- define "gavel.storePorts" -}}
{{- $ports := .Values.networkPolicy.storePorts }}
{{- if not $ports }}
  {{- $url := regexReplaceAll `\[[^\]]*\]` .Values.store.url "ipv6" }}
  {{- range $scheme, $port := dict "^red" 6379 `^rediss?\+sentinel` 26379 "^postgres" 5432 "^etcd" 2379 }}
    {{- if regexMatch $scheme $url }}{{ $ports = append $ports $port }}{{ end }}
  {{- end }}
  {{- range regexFindAll `(:|\bport=)\d+` $url -1 }}
    {{- $ports = append $ports (regexFind `\d+` . | atoi) }}
  {{- end }}
{{- end }}
{{- uniq $ports | toJson }}
{{- end }}
