# Three nodes with an external PostgreSQL database and bucket, for Kubernetes 1.28 or later.
# Set the image and create the three Secrets first: see docs/operate/node.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: strandline
spec:
  serviceName: strandline-nodes
  replicas: 3
  podManagementPolicy: Parallel
  # Readiness does not mean that a node's replicas are in sync, so restart pods one at a time.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: strandline}
  template:
    metadata:
      labels: {app.kubernetes.io/name: strandline}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8093"}
    spec:
      terminationGracePeriodSeconds: 90 # longer than drain_timeout
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app.kubernetes.io/name: strandline}
      containers:
        - name: strandline
          image: registry.example.com/strandline:VERSION
          envFrom:
            - secretRef: {name: strandline-storage}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: STRANDLINE_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: STRANDLINE_KAFKA_LISTEN, value: "0.0.0.0:9092"}
            - {name: STRANDLINE_KAFKA_ADVERTISED, value: "$(POD).strandline-nodes.$(NAMESPACE).svc:9092"}
            - {name: STRANDLINE_KAFKA_SASL, value: SCRAM-SHA-512}
            - {name: STRANDLINE_KAFKA_ALLOW_PLAINTEXT, value: "true"}
            - {name: STRANDLINE_CLUSTER_LISTEN, value: "0.0.0.0:9192"}
            - {name: STRANDLINE_CLUSTER_ADVERTISED, value: "$(POD).strandline-nodes.$(NAMESPACE).svc:9192"}
            - {name: STRANDLINE_CLUSTER_ALLOW_PLAINTEXT, value: "true"}
            # The admin API is reachable only through kubectl port-forward or exec.
            - {name: STRANDLINE_ADMIN_LISTEN, value: "127.0.0.1:8092"}
            - {name: STRANDLINE_ADMIN_TOKEN_FILE, value: /etc/strandline/tokens}
            - {name: STRANDLINE_ADMIN_PROBES_LISTEN, value: "0.0.0.0:8093"}
            - {name: STRANDLINE_TOPICS_DEFAULTS_MIN_INSYNC_REPLICAS, value: "2"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: cluster, containerPort: 9192}
            - {name: metrics, containerPort: 8093}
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
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/strandline}
            - {name: tokens, mountPath: /etc/strandline, readOnly: true}
            - {name: postgres, mountPath: /etc/postgres, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tokens, secret: {secretName: strandline-tokens}}
        - {name: postgres, secret: {secretName: strandline-postgres, optional: true}}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
# Gives each node a stable name, also while it starts or stops.
apiVersion: v1
kind: Service
metadata:
  name: strandline-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: strandline}
  ports:
    - {name: cluster, port: 9192, targetPort: cluster}
    - {name: metrics, port: 8093, targetPort: metrics}
---
# The bootstrap address for Kafka clients.
apiVersion: v1
kind: Service
metadata:
  name: strandline
spec:
  selector: {app.kubernetes.io/name: strandline}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: strandline
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: strandline}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: strandline
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: strandline}
  ingress:
    - ports: [{port: kafka}]
    - ports: [{port: cluster}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: strandline}
    - ports: [{port: metrics}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
