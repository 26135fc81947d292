{{- $layout := include "strandline.layout" . | fromJson }}
{{- $labels := include "strandline.labels" . }}
{{- $values := .Values }}
{{- $mounts := dict "files" $values.secrets.files "tokens" $values.secrets.tokens "tls" $values.tls.secret "cluster-tls" $values.tls.clusterSecret }}
{{- include "strandline.checkMode" . }}
{{- range $layout.sets }}
{{- $name := list $.Release.Name (lower .name) | compact | join "-" }}
{{- include "strandline.checkSet" (dict "root" $ "name" $name "firstNodeID" .firstNodeID) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ $.Release.Name }}-nodes
  replicas: {{ int .replicas }}
  ordinals: {start: {{ int .firstNodeID }}}
  podManagementPolicy: Parallel
  {{- if $values.cluster.enabled }}
  # Readiness does not mean that a node's replicas are in sync, so restart pods one at a time.
  updateStrategy: {type: OnDelete}
  {{- end }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
      app.kubernetes.io/component: {{ $name | quote }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
        app.kubernetes.io/component: {{ $name | quote }}
      {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8093" }}
      annotations: {{ merge (dict) $values.podAnnotations $scrape | toJson }}
    spec:
      terminationGracePeriodSeconds: {{ add $values.drainSeconds 30 }}
      enableServiceLinks: false
      automountServiceAccountToken: {{ $values.mountServiceAccountToken | default false }}
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      imagePullSecrets: {{ toJson $values.imagePullSecrets }}
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- $zone := empty .name | ternary (dict) (dict $values.cluster.zoneLabel .name) }}
      nodeSelector: {{ merge $zone $values.nodeSelector | toJson }}
      tolerations: {{ toJson $values.tolerations }}
      {{- if and $values.cluster.enabled (not $values.cluster.allowSharedHosts) }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $labels | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      containers:
        - name: strandline
          image: {{ required "set image to the image that you built and pushed" $values.image | quote }}
          envFrom:
            - secretRef: {name: {{ quote $values.secrets.storage }}}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - name: STRANDLINE_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- if $values.cluster.enabled }}
            # Without this key the pods must not start, because each would run as a single node.
            - name: STRANDLINE_CONTROL
              valueFrom: {secretKeyRef: {name: {{ quote $values.secrets.storage }}, key: STRANDLINE_CONTROL}}
            {{- end }}
            {{- include "strandline.settings" (dict "root" $ "zone" .name "nodes" $layout.nodes) | trim | nindent 12 }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: metrics, containerPort: 8093}
            {{- if $values.tls.secret }}
            - {name: admin, containerPort: 8092}
            {{- end }}
            {{- if $values.cluster.enabled }}
            - {name: cluster, containerPort: 9192}
            {{- end }}
          startupProbe:
            httpGet: {path: /startupz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson $values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/strandline}
            - {name: tmp, mountPath: /tmp}
            - {name: postgres, mountPath: /etc/postgres, readOnly: true}
            {{- range $volume, $secret := $mounts }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/strandline/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: postgres, secret: {secretName: {{ quote $values.secrets.postgres }}, optional: true}}
        {{- range $volume, $secret := $mounts }}
        {{- if $secret }}
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $values.volume.size }}}
{{- end }}
