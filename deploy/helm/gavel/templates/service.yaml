{{- if .Values.leaderLabel }}
{{- $label := splitList "=" .Values.leaderLabel }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-leader
  {{- include "gavel.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "gavel.selector" . | nindent 4 }}
    {{ first $label | quote }}: {{ last $label | quote }}
  ports:
    - port: {{ .Values.port }}
{{- end }}
