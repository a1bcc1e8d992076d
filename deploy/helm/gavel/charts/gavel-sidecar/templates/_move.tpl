{{/*
Refuses an upgrade in which old and new pods would not compete for the same lock. Takes a dict: the "settings", the
"release", the "running" workload, which may be empty, and the name of the sidecar's role "binding".
*/}}
{{- define "gavel-sidecar.checkMove" -}}
{{- $pod := dig "spec" "template" "spec" dict .running }}
{{- $old := dig "spec" "template" "metadata" "annotations" dict .running | include "gavel-sidecar.injected" | fromYaml }}
{{- range concat ($pod.initContainers | default list) ($pod.containers | default list) }}
  {{- if eq .name "gavel" }}{{ $old = set . "volumes" $pod.volumes }}{{ end }}
{{- end }}
{{- $hasPods := or (dig "spec" "replicas" 1 .running) (dig "status" "replicas" 0 .running) (dig "status" "terminatingReplicas" 0 .running) }}
{{- if and $old $hasPods (ne (int .settings.allowMoveInRevision) (int .release.Revision)) }}
  {{- $new := include "gavel-sidecar.containerOf" .settings | fromYaml }}
  {{- $new = set $new "volumes" (include "gavel-sidecar.volumesOf" .settings | fromYamlArray) }}
  {{- $both := dict "old" $old "new" $new "namespace" .release.Namespace }}
  {{- $change := include "gavel-sidecar.storeChange" $both }}
  {{- /* Deleting the binding is how the sidecars on a Lease are cut off. Without our Role, they use another binding. */}}
  {{- $cutOff := false }}
  {{- if and $change (eq (include "gavel-sidecar.option" (list $old "store" "")) "kubernetes") }}
    {{- if not (lookup "rbac.authorization.k8s.io/v1" "RoleBinding" .release.Namespace .binding) }}
      {{- $cutOff = lookup "rbac.authorization.k8s.io/v1" "Role" .release.Namespace .binding }}
    {{- end }}
  {{- end }}
  {{- $change = $change | default (include "gavel-sidecar.nameChange" $both) }}
  {{- if and $change (not $cutOff) }}
    {{- fail (cat "this upgrade" (print $change ",") "so old and new pods could each elect a leader."
          "First scale to 0 replicas, and wait until the pods are gone."
          "If it is the same store, or you have cut the old pods off from theirs and their leases and jobs have ended, add"
          (printf "--set %s.allowMoveInRevision=%v" .settings.key .release.Revision)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Takes a pod's annotations. Gives the options of the sidecar that inject.yaml adds for them, as a container. */}}
{{- define "gavel-sidecar.injected" -}}
{{- if hasKey . "gavel/election" }}
args:
  {{- range $key, $value := . }}
  {{- if hasPrefix "gavel/" $key }}
  - {{ printf "--%s=%s" (trimPrefix "gavel/" $key) $value | toJson }}
  {{- end }}
  {{- end }}
{{- with get . "gavel/store-secret" }}
env: [{name: GAVEL_STORE, valueFrom: {secretKeyRef: {name: {{ toJson . }}, key: url}}}]
{{- end }}
{{- end }}
{{- end }}

{{/*
The next two describe a change in words, or are empty. They take a dict: the release's "namespace", and the "old" and
the "new" container, each with its pod's volumes.
*/}}
{{- define "gavel-sidecar.nameChange" -}}
{{- $changes := list }}
{{- range $option, $default := dict "namespace" .namespace "pg-schema" "public" "pg-key" "" }}
  {{- $old := include "gavel-sidecar.option" (list $.old $option "") | default $default }}
  {{- $new := include "gavel-sidecar.option" (list $.new $option "") | default $default }}
  {{- if eq $option "pg-schema" }}{{ $old = include "gavel-sidecar.schemaInSecret" $ | default $old }}{{ end }}
  {{- if ne $old $new }}{{ $changes = append $changes (printf "changes --%s from %q to %q" $option $old $new) }}{{ end }}
{{- end }}
{{- /* Adding elections is safe, and so is removing some. Both at once may be a new name for the same work. */}}
{{- $old := include "gavel-sidecar.option" (list .old "election" "") | splitList "," | compact }}
{{- $new := include "gavel-sidecar.option" (list .new "election" "") | splitList "," | compact }}
{{- if gt (concat $old $new | uniq | len) (max (len $old) (len $new)) }}
  {{- $changes = append $changes (printf "changes election from %q to %q" (join "," $old) (join "," $new)) }}
{{- end }}
{{- join " and " $changes }}
{{- end }}

{{/* The old schema, if it comes from a Secret as in the manual's patch, and the new container doesn't read that too. */}}
{{- define "gavel-sidecar.schemaInSecret" -}}
{{- range .old.env }}
  {{- $reference := dig "valueFrom" "secretKeyRef" dict . }}
  {{- if and (eq .name "GAVEL_PG_SCHEMA") $reference (not (has . $.new.env)) }}
    {{- lookup "v1" "Secret" $.namespace $reference.name | dig "data" $reference.key "" | b64dec }}
  {{- end }}
{{- end }}
{{- end }}

{{/* It reads a Secret only if the URL's source has changed, and never shows a URL. */}}
{{- define "gavel-sidecar.storeChange" -}}
{{- $sources := list (include "gavel-sidecar.storeSource" .old | fromJson) (include "gavel-sidecar.storeSource" .new | fromJson) }}
{{- if not (deepEqual (first $sources) (last $sources)) }}
  {{- $urls := list }}
  {{- $change := "changes the store in store.url" }}
  {{- $missing := "" }}
  {{- range $sources }}
    {{- $url := .url }}
    {{- if .secret }}
      {{- $url = lookup "v1" "Secret" $.namespace .secret | dig "data" .key "" | b64dec }}
      {{- $change = printf "changes the store (see store.urlSecret %q)" .secret }}
      {{- if not $url }}{{ $missing = .secret }}{{ end }}
    {{- end }}
    {{- $urls = append $urls $url }}
  {{- end }}
  {{- if $missing }}
    {{- printf "may change the store (there is no Secret %q with a URL to compare)" $missing }}
  {{- else if not (include "gavel-sidecar.sameStore" $urls) }}
    {{- $change }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Where a container gets its store from, as JSON: a "url", or a "secret" and its "key". */}}
{{- define "gavel-sidecar.storeSource" -}}
{{- $source := dict "url" (include "gavel-sidecar.option" (list . "store" "")) }}
{{- /* A sidecar that was written by hand may take the URL from a Secret in this way. */}}
{{- range .env }}
  {{- $reference := dig "valueFrom" "secretKeyRef" dict . }}
  {{- if and (eq .name "GAVEL_STORE") $reference }}{{ $source = dict "secret" $reference.name "key" $reference.key }}{{ end }}
{{- end }}
{{- $file := include "gavel-sidecar.option" (list . "store-file" "") }}
{{- range $mount := .volumeMounts }}
  {{- range $.volumes }}
    {{- if and .secret (eq .name $mount.name) (eq $mount.mountPath (dir $file)) }}
      {{- $source = dict "secret" .secret.secretName "key" (base $file) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $source }}
{{- end }}
