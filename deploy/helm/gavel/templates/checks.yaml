{{- /* Rules for values that the schema cannot express or explain. The library has those of the sidecar. */}}
{{- $sidecar := include "gavel.settings" . | fromJson }}
{{- include "gavel-sidecar.checkValues" $sidecar }}
{{- $store := .Values.store }}
{{- if and $store.urlSecret .Values.networkPolicy.enabled (not .Values.networkPolicy.storePorts) }}
  {{- fail (printf "store.urlSecret %q hides the store's port; set networkPolicy.storePorts" $store.urlSecret) }}
{{- end }}
{{- if and .Values.noElection (not .Values.app.image) }}
  {{- fail "noElection has no example application; set app.image" }}
{{- end }}
{{- if and $store.proxy (include "gavel-sidecar.usesLease" $sidecar) }}
  {{- fail "store.proxy has no effect on a Lease; set store.url to the proxy's address" }}
{{- end }}
{{- if and (include "gavel.native" .) (semverCompare "<1.28-0" .Capabilities.KubeVersion.Version) }}
  {{- fail (printf "gavel.nativeSidecar is true, but Kubernetes %s has no native sidecars; set it to auto" .Capabilities.KubeVersion.Version) }}
{{- end }}
{{- if not (or (include "gavel.createsAccount" .) (get (.Values.serviceAccount | default dict) "name")) }}
  {{- fail "serviceAccount.create is false; set serviceAccount.name to the existing account" }}
{{- end }}
{{- if and (not (include "gavel.createsAccount" .)) .Values.serviceAccount.annotations }}
  {{- fail "serviceAccount.annotations has no effect while serviceAccount.create is false; annotate the existing account" }}
{{- end }}
{{- range $key := list "app.kubernetes.io/name" (splitList "=" .Values.leaderLabel | first) }}
  {{- if hasKey ($.Values.podLabels | default dict) $key }}
    {{- fail (printf "podLabels has %q, by which the chart selects pods; use another key" $key) }}
  {{- end }}
{{- end }}
{{- $names := list "gavel" (.Values.app.name | default "app") }}
{{- with $store.proxy }}
  {{- if not .image }}{{ fail "store.proxy has no image; set store.proxy.image" }}{{ end }}
  {{- if has .name $names }}{{ fail (printf "two containers are named %q; change store.proxy.name" .name) }}{{ end }}
  {{- $names = append $names (.name | default "store-proxy") }}
{{- end }}
{{- range concat (.Values.initContainers | default list) (.Values.extraContainers | default list) }}
  {{- if has .name $names }}
    {{- fail (printf "two containers are named %q; rename the one in initContainers or extraContainers" .name) }}
  {{- end }}
  {{- $names = append $names .name }}
{{- end }}
{{- range .Values.initContainers }}
  {{- if and (not (include "gavel.native" $)) (regexMatch `gavelctl\W+(lock|job|exec|wait)\b` (toJson (list .command .args))) }}
    {{- fail (printf "initContainers has %q, which calls a sidecar that starts after it; set gavel.nativeSidecar, or run the command in app" .name) }}
  {{- end }}
{{- end }}
{{- /* Helm puts the library's defaults under this key, so the schema can't refuse it. */}}
{{- with get .Values "gavel-sidecar" }}
  {{- if or .election .followPort .askTimeout .httpJobs (dig "store" "urlSecret" "" .) (ne (dig "store" "url" "kubernetes" .) "kubernetes") }}
    {{- fail "the values under gavel-sidecar are for your own chart, and have no effect here; set store, election and gavel" }}
  {{- end }}
{{- end }}
{{- /* If a parent chart's condition names this value, Helm does not get here. */}}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail "enabled is false, which only a parent chart can act on; name it in the condition of the dependency" }}
{{- end }}
{{- /* Without replicas, or with Recreate, no new pod runs beside an old one. */}}
{{- if and (ne (toString .Values.replicas) "0") (ne (get (.Values.strategy | default dict) "type") "Recreate") }}
  {{- $running := lookup "apps/v1" "Deployment" .Release.Namespace .Release.Name }}
  {{- include "gavel-sidecar.checkMove" (dict "settings" $sidecar "release" .Release "running" $running "binding" .Release.Name) }}
{{- end }}
