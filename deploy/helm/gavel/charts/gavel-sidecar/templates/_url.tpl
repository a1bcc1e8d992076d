{{/* Takes an old and a new URL. Empty unless sidecars that use them exclude each other. */}}
{{- define "gavel-sidecar.sameStore" -}}
{{- $old := include "gavel-sidecar.parseStore" (first .) | fromJson }}
{{- $new := include "gavel-sidecar.parseStore" (last .) | fromJson }}
{{- $all := concat $old.servers $new.servers | uniq | len }}
{{- $shared := sub (add (len $old.servers) (len $new.servers)) $all }}
{{- if and (eq $old.kind "redlock") (eq $new.kind "redlock") }}
  {{- /* That list may change by one node at a time. */}}
  {{- if le (sub $all $shared) 1 }}true{{ end }}
{{- else if or (eq $old.kind $new.kind) (and (eq $old.kind "redis") (eq $new.kind "redlock")) }}
  {{- /* Other lists name members of one cluster. And Redlock waits for a leader on any one of its servers. */}}
  {{- if $shared }}true{{ end }}
{{- end }}
{{- end }}

{{/*
A store as JSON: its "kind", and its "servers", each with its port and database. The login, TLS and timeouts are left out.
*/}}
{{- define "gavel-sidecar.parseStore" -}}
{{- $url := trim . }}
{{- $kind := regexFind `^[a-z+]+:` $url | trimSuffix ":" | replace "rediss" "redis" | replace "postgresql" "postgres" }}
{{- $servers := list }}
{{- if eq $kind "redlock" }}
  {{- range trimPrefix "redlock:" $url | splitList "," }}
    {{- $servers = concat $servers (include "gavel-sidecar.servers" (list "redis" .) | fromJsonArray) }}
  {{- end }}
{{- else if has $kind (list "redis" "redis+sentinel" "postgres" "etcd") }}
  {{- $servers = include "gavel-sidecar.servers" (list $kind $url) | fromJsonArray }}
{{- else }}
  {{- /* Any other connection string must stay the same, apart from its password. */}}
  {{- $text := regexReplaceAll `(?i)password=[^\s,;&]*` $url "" }}
  {{- $servers = list (regexReplaceAll `(//[^:/@]*):[^/]*@` $text "${1}@") }}
{{- end }}
{{- dict "kind" $kind "servers" (uniq $servers) | toJson }}
{{- end }}

{{/* Takes the kind of a store and its URL. Gives the servers as a JSON array. */}}
{{- define "gavel-sidecar.servers" -}}
{{- $kind := first . }}
{{- /* In etcd's list, each member may have a scheme and a login. */}}
{{- $rest := regexReplaceAll `(^|,)[a-z+:]+://([^/?]*@)?` (trim (last .)) "${1}" }}
{{- $user := regexFind `//[^/?]*@` (last .) | regexFind `[^/:@]+` }}
{{- $parts := replace "/," "," $rest | splitn "?" 2 }}
{{- $address := splitn "/" 2 $parts._0 }}
{{- $query := dict }}
{{- range $parts._1 | default "" | splitList "&" }}
  {{- $pair := splitn "=" 2 . }}
  {{- $query = set $query (lower $pair._0) $pair._1 }}
{{- end }}
{{- $database := or $query.dbname $query.database $query.db $address._1 "" | trimSuffix "/" }}
{{- if eq $kind "postgres" }}
  {{- /* The default database is named after the user. */}}
  {{- $database = or $database $query.user $user }}
{{- else }}
  {{- $database = regexReplaceAll `(^|/)0$` $database "" }}
{{- end }}
{{- $port := $query.port | default (get (dict "redis" 6379 "redis+sentinel" 26379 "postgres" 5432 "etcd" 2379) $kind) }}
{{- $servers := list }}
{{- range $host := $query.host | default $address._0 | lower | splitList "," }}
  {{- if not (regexMatch `:\d+$` $host) }}{{ $host = printf "%s:%v" $host $port }}{{ end }}
  {{- $servers = append $servers (cat $host $database (pick $query "prefix" "hostaddr" "service" | toJson)) }}
{{- end }}
{{- toJson $servers }}
{{- end }}
