{{/* deploy/kubernetes/base/deployment.yaml gives the reasons for these settings. */}}
{{- define "gavel.sidecar" -}}
{{- $args := prepend .Values.gavel.args "run" -}}
name: gavel
image: {{ include "gavel.image" . | quote }}
{{- if .Values.gavel.nativeSidecar }}
restartPolicy: Always
{{- else }}
{{- if not (contains "--drain" (join " " $args)) }}
{{- $args = concat $args (list "--drain" (printf "%ds" (sub .Values.terminationGracePeriodSeconds 10))) }}
{{- end }}
lifecycle:
  postStart:
    exec:
      command: [/usr/bin/gavel, wait, --for, ready, --timeout, 30s]
{{- end }}
args: {{ toJson $args }}
env:
  - name: GAVEL_ELECTION
    value: {{ include "gavel.elections" . | quote }}
  - name: GAVEL_NAMESPACE
    valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
  - name: GAVEL_IDENTITY
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  {{- if .Values.store.urlSecret }}
  - name: GAVEL_STORE_FILE
    value: /etc/gavel/store/url
  {{- else }}
  - name: GAVEL_STORE
    value: {{ quote .Values.store.url }}
  {{- end }}
  {{- if .Values.store.passwordSecret }}
  - name: GAVEL_STORE_PASSWORD_FILE
    value: /etc/gavel/store/password
  {{- end }}
  {{- with .Values.leaderLabel }}
  - name: GAVEL_LEADER_LABEL
    value: {{ quote . }}
  {{- end }}
ports:
  - {name: health, containerPort: 4041}
startupProbe:
  httpGet: {path: /readyz, port: 4041}
  periodSeconds: 1
  failureThreshold: 30
livenessProbe:
  httpGet: {path: /livez, port: 4041}
  periodSeconds: 10
  timeoutSeconds: 2
  failureThreshold: 3
resources: {{- toYaml .Values.gavel.resources | nindent 2 }}
securityContext:
  runAsUser: 65532
  runAsGroup: 65532
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: gavel, mountPath: /run/gavel}
  {{- if or .Values.store.urlSecret .Values.store.passwordSecret }}
  - {name: store, mountPath: /etc/gavel/store, readOnly: true}
  {{- end }}
  {{- with .Values.gavel.volumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- define "gavel.application" -}}
{{- $app := merge (deepCopy .Values.app) (dict "name" "app") }}
{{- if not $app.image }}
  {{- $election := include "gavel.elections" . | splitList "," | first }}
  {{- $app = merge $app (dict "image" (include "gavel.image" .) "command" (list "/usr/bin/gavelctl" "watch" $election)) }}
{{- end }}
{{- $socket := dict "name" "gavel" "mountPath" "/run/gavel" }}
{{- set $app "volumeMounts" (prepend ($app.volumeMounts | default list) $socket) | toYaml }}
{{- end }}
