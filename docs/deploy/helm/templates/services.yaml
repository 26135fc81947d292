{{- $labels := include "strandline.labels" . -}}
# Gives each node a stable name, also while it starts or stops.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: metrics, port: 8093, targetPort: metrics}
---
# The bootstrap address for Kafka clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- if .Values.tls.secret }}
    - {name: admin, port: 8092, targetPort: admin}
    {{- end }}
