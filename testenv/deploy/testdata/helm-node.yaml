image: registry.example.com/strandline:1
tls: {allowPlaintext: true}
settings: {topics.defaults.segment.bytes: 16777216, topics.auto_create: false}
