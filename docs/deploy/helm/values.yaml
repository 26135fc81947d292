# See docs/operate/node.md. The chart creates no Secrets.

# The image that you built and pushed, with its tag or digest.
image: ""
imagePullSecrets: []

secrets:
  # Environment variables: STRANDLINE_BUCKET, any S3 keys, and for a cluster STRANDLINE_CONTROL.
  storage: strandline-storage
  # The admin API's token file, under the key "tokens".
  tokens: strandline-tokens
  # Optional files for a cluster's database connection, mounted at /etc/postgres.
  postgres: strandline-postgres
  # Optional further files that settings name, such as oauth.ca_file, mounted at /etc/strandline/files.
  files: ""

tls:
  # A Secret with tls.crt and tls.key, for Kafka clients and the admin API. The certificate must name
  # RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc. Without it, the admin API is only on loopback.
  # Clients connect to the first name on port 9092, and the admin API is on 8092. Add the name localhost
  # to use kubectl port-forward.
  secret: ""
  # A Secret for the traffic between nodes, with ca.crt, and node-ID.crt and node-ID.key for each node.
  # Each certificate needs the DNS name node-ID.strandline.internal. Every pod can read all of the keys.
  clusterSecret: ""
  # Accept that traffic without a Secret above is not encrypted.
  allowPlaintext: false

cluster:
  # false runs one node with SQLite.
  enabled: false
  # The number of nodes if there are no zones. Their IDs start at 1.
  replicas: 3
  # Each zone gets its own StatefulSet, and is the rack of its nodes. Never change a firstNodeID.
  # A pod's ordinal is its node ID. Renaming a zone replaces its volumes.
  #   - {name: eu-west-1a, firstNodeID: 100, replicas: 1}
  zones: []
  zoneLabel: topology.kubernetes.io/zone
  # Let nodes share a host, whose failure can then take all replicas of a partition.
  # Otherwise each node needs its own host, or its pod stays Pending.
  allowSharedHosts: false

# Settings by their full names, such as acls.enable or topics.defaults.retention.ms.
# With --set, escape their dots: --set 'settings.acls\.enable=true'.
settings:
  kafka.sasl: SCRAM-SHA-512

# The time for a graceful stop. Kubernetes waits 30 s longer before it kills a node.
drainSeconds: 60

volume:
  size: 100Gi
  storageClass: ""

resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}

networkPolicy:
  enabled: true
  # The namespace that may read the metrics, which need no token.
  monitoringNamespace: monitoring

# An existing service account, for example one that has access to the bucket.
serviceAccountName: ""
# Mount its token, for oauth.jwks_token_file when Kubernetes is the issuer.
mountServiceAccountToken: false
podAnnotations: {}
nodeSelector: {}
tolerations: []
