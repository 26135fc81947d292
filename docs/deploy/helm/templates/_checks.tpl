{{/* The bytes of a quantity. The API server rewrites 1024Gi as 1Ti, so the texts cannot be compared. */}}
{{- define "strandline.bytes" -}}
{{- $unit := regexFind "[a-zA-Z]*$" . }}
{{- $bytes := trimSuffix $unit . | float64 }}
{{- range until (get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (trunc 1 $unit) | int) }}
  {{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- divf $bytes (eq $unit "m" | ternary 1000 1) | int64 }}
{{- end }}

{{/* Fails if an upgrade would turn a single node into a cluster, or the reverse. */}}
{{- define "strandline.checkMode" -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- $labels := .metadata.labels | default dict }}
  {{- $ours := eq (get $labels "app.kubernetes.io/name") "strandline" }}
  {{- if and $ours (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
    {{- $clustered := false }}
    {{- range (first .spec.template.spec.containers).env }}
      {{- $clustered = or $clustered (eq .name "STRANDLINE_CONTROL") }}
    {{- end }}
    {{- if and $clustered (not $.Values.cluster.enabled) }}
      {{- fail "this release is a cluster, whose metadata is in PostgreSQL: keep cluster.enabled" }}
    {{- else if and $.Values.cluster.enabled (not $clustered) }}
      {{- fail (print "this release is a single node, whose metadata must move to PostgreSQL first: "
        "run `kubectl -n " $.Release.Namespace " delete statefulset " .metadata.name "`, which keeps its volume; "
        "run `strandline control export` and `strandline control import` in a pod that mounts the claim data-"
        .metadata.name "-1; then repeat the upgrade without cluster.zones, so that node 1 keeps that volume") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if a StatefulSet would get no pods, or if the existing one cannot take the values. */}}
{{- define "strandline.checkSet" -}}
{{- $volume := .root.Values.volume }}
{{- $kubectl := print "kubectl -n " .root.Release.Namespace }}
{{- /* Each pod has a label of at most 63 characters with this name and an 11-character suffix. */}}
{{- if not (regexMatch "^[a-z0-9]([-a-z0-9]{0,50}[a-z0-9])?$" .name) }}
  {{- fail (print "the StatefulSet " .name " would get no pods: its name, which joins those of the release and "
    "the zone, must have at most 52 letters, digits and hyphens") }}
{{- end }}
{{- with (lookup "apps/v1" "StatefulSet" .root.Release.Namespace .name).spec }}
  {{- $first := dig "ordinals" "start" 0 . | int }}
  {{- $claim := (first .volumeClaimTemplates).spec }}
  {{- $size := toString $claim.resources.requests.storage }}
  {{- $growth := sub (include "strandline.bytes" $volume.size) (include "strandline.bytes" $size) }}
  {{- $class := $claim.storageClassName | default "" }}
  {{- if ne $first (int $.firstNodeID) }}
    {{- fail (printf "firstNodeID of %s must stay %d, or its nodes would lose their volumes" $.name $first) }}
  {{- else if or (lt $growth 0) (ne $class $volume.storageClass) }}
    {{- fail (printf "volumes cannot shrink or change class: keep volume.size=%s and volume.storageClass=%q"
      $size $class) }}
  {{- else if gt $growth 0 }}
    {{- $selector := print "-l app.kubernetes.io/name=strandline,app.kubernetes.io/instance=" $.root.Release.Name }}
    {{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $volume.size))) | toJson }}
    {{- fail (print "a StatefulSet cannot resize its volumes. Run these commands, which keep the pods running, "
      "and repeat the upgrade:\n"
      "  " $kubectl " patch $(" $kubectl " get pvc -o name " $selector ") -p '" $patch "'\n"
      "  " $kubectl " delete statefulset --cascade=orphan " $selector) }}
  {{- end }}
{{- end }}
{{- end }}
