{{/* The templates for your chart. Those in the other files may change in any release. */}}

{{/* An item for initContainers. Takes your chart's context. */}}
{{- define "gavel-sidecar.container" -}}
{{- $settings := include "gavel-sidecar.settings" . | fromJson }}
{{- include "gavel-sidecar.checkValues" $settings }}
{{- if and $settings.nativeSidecar (semverCompare "<1.28-0" .Capabilities.KubeVersion.Version) }}
  {{- fail (printf "Kubernetes %s has no native sidecars; set %s.nativeSidecar to false, and include the sidecar under containers" .Capabilities.KubeVersion.Version $settings.key) }}
{{- end -}}
- {{ include "gavel-sidecar.containerOf" $settings | indent 2 | trim }}
{{- end }}

{{/* Items for volumes. Takes your chart's context. */}}
{{- define "gavel-sidecar.volumes" -}}
{{ include "gavel-sidecar.volumesOf" (include "gavel-sidecar.settings" . | fromJson) }}
{{- end }}

{{/* A Role and its binding, if the sidecar needs any rights. Takes a list: the context, and the pods' ServiceAccount. */}}
{{- define "gavel-sidecar.role" -}}
{{- if or (not (kindIs "slice" .)) (ne (len .) 2) }}
  {{- fail `gavel-sidecar.role needs the name of the pods' ServiceAccount; pass it (list . "NAME")` }}
{{- end }}
{{- $release := (first .).Release }}
{{- $settings := include "gavel-sidecar.settings" (first .) | fromJson }}
{{- $labels := dict "app.kubernetes.io/instance" $release.Name "app.kubernetes.io/managed-by" $release.Service }}
{{- $metadata := dict "name" (print $settings.name "-gavel") "namespace" $release.Namespace "labels" $labels }}
{{- include "gavel-sidecar.roleOf" (list $settings $metadata (last .)) }}
{{- end }}

{{/* Fails if old and new pods would each elect a leader. Takes a list: the context, and the workload's kind and name. */}}
{{- define "gavel-sidecar.checkUpgrade" -}}
{{- if or (not (kindIs "slice" .)) (ne (len .) 3) }}
  {{- fail `gavel-sidecar.checkUpgrade needs the kind and the name of the workload; pass it (list . "Deployment" "NAME")` }}
{{- end }}
{{- $release := (first .).Release }}
{{- $settings := include "gavel-sidecar.settings" (first .) | fromJson }}
{{- $running := lookup "apps/v1" (index . 1) $release.Namespace (last .) }}
{{- include "gavel-sidecar.checkMove" (dict "settings" $settings "release" $release "running" $running
      "binding" (print $settings.name "-gavel")) }}
{{- end }}

{{/* Text for NOTES.txt, if a failed application would keep leading. Takes your chart's context. */}}
{{- define "gavel-sidecar.warnings" -}}
{{ include "gavel-sidecar.warningsOf" (include "gavel-sidecar.settings" . | fromJson) }}
{{- end }}
