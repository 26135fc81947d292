name: only addresses are masked
partition: {uncompacted: true}
records:
  - {value: ada@example.org invited bob+news@example.org, after: {value: "*** invited ***"}}
  - {value: meet @ noon}
  - {key: a, tombstone: true}
