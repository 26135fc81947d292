{{/* The labels that select all nodes of a release. */}}
{{- define "strandline.labels" -}}
app.kubernetes.io/name: strandline
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The StatefulSets as JSON, and the number of nodes. It fails for values that cannot work. */}}
{{- define "strandline.layout" -}}
{{- $cluster := .Values.cluster }}
{{- $tls := .Values.tls }}
{{- if and (not $cluster.enabled) (or $cluster.zones $tls.clusterSecret) }}
  {{- fail "cluster.zones and tls.clusterSecret need cluster.enabled" }}
{{- end }}
{{- if and (not $tls.allowPlaintext) (or (not $tls.secret) (and $cluster.enabled (not $tls.clusterSecret))) }}
  {{- fail "set tls.secret, and for a cluster tls.clusterSecret, or set tls.allowPlaintext if the network is trusted" }}
{{- end }}
{{- $whole := dict "name" "" "firstNodeID" 1 "replicas" (ternary $cluster.replicas 1 $cluster.enabled) }}
{{- $sets := $cluster.zones | default (list $whole) }}
{{- $ids := list }}
{{- $names := list }}
{{- range $sets }}
  {{- $ids = concat $ids (untilStep (int .firstNodeID) (int (add .firstNodeID .replicas)) 1) }}
  {{- $names = append $names (lower .name) }}
{{- end }}
{{- if or (ne (len $ids) (len (uniq $ids))) (ne (len $names) (len (uniq $names))) }}
  {{- fail "cluster.zones must have different names and node IDs: space their firstNodeID further apart" }}
{{- end }}
{{- toJson (dict "sets" $sets "nodes" (len $ids)) }}
{{- end }}

{{/* The settings of a zone's nodes as environment variables. Those in the values win. */}}
{{- define "strandline.settings" -}}
{{- $values := .root.Values }}
{{- $host := printf "$(POD).%s-nodes.$(NAMESPACE).svc" .root.Release.Name }}
{{- $s := dict "kafka.listen" "0.0.0.0:9092" "kafka.advertised" (print $host ":9092") }}
{{- $_ := set $s "admin.token_file" "/etc/strandline/tokens/tokens" }}
{{- $_ := set $s "admin.probes_listen" "0.0.0.0:8093" }}
{{- $_ := set $s "drain_timeout" (printf "%ds" (int $values.drainSeconds)) }}
{{- if $values.tls.secret }}
  {{- $_ := set $s "admin.listen" "0.0.0.0:8092" }}
  {{- range list "kafka" "admin" }}
    {{- $_ := set $s (print . ".tls.cert_file") "/etc/strandline/tls/tls.crt" }}
    {{- $_ := set $s (print . ".tls.key_file") "/etc/strandline/tls/tls.key" }}
  {{- end }}
{{- else }}
  {{- $_ := set $s "admin.listen" "127.0.0.1:8092" }}
  {{- $_ := set $s "kafka.allow_plaintext" true }}
{{- end }}
{{- if $values.cluster.enabled }}
  {{- $_ := set $s "cluster.listen" "0.0.0.0:9192" }}
  {{- $_ := set $s "cluster.advertised" (print $host ":9192") }}
  {{- if $values.tls.clusterSecret }}
    {{- $_ := set $s "cluster.tls.ca_file" "/etc/strandline/cluster-tls/ca.crt" }}
    {{- $_ := set $s "cluster.tls.cert_file" "/etc/strandline/cluster-tls/node-$(STRANDLINE_NODE_ID).crt" }}
    {{- $_ := set $s "cluster.tls.key_file" "/etc/strandline/cluster-tls/node-$(STRANDLINE_NODE_ID).key" }}
  {{- else }}
    {{- $_ := set $s "cluster.allow_plaintext" true }}
  {{- end }}
{{- end }}
{{- if ge (int .nodes) 3 }}
  {{- $_ := set $s "topics.defaults.min.insync.replicas" 2 }}
{{- end }}
{{- if .zone }}
  {{- $_ := set $s "node.rack" .zone }}
{{- end }}
{{- range $key, $value := $values.settings }}
  {{- if has $key (list "node.id" "control" "data_dir" "drain_timeout") }}
    {{- fail (printf "settings must not contain %s, which the chart sets" $key) }}
  {{- end }}
  {{- $_ := set $s $key $value }}
{{- end }}
{{- range $key, $value := $s }}
- name: STRANDLINE_{{ $key | upper | replace "." "_" }}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}
