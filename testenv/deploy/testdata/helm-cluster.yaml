image: registry.example.com/strandline:1
tls: {secret: public, clusterSecret: internal}
cluster:
  enabled: true
  zones:
    - {name: zone-a, firstNodeID: 100, replicas: 2}
    - {name: zone-b, firstNodeID: 200, replicas: 1}
