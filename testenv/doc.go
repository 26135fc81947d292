// Package testenv runs a whole node in process, with an in-memory file system that simulates
// power loss and an in-memory bucket with fault injection. A Scheduler pauses jobs at named points.
//
// Its folders hold the tests that span several packages, and their tools. A new test belongs in the
// first group that can show the behavior, because the later ones are slower.
//
// Tests of nodes in process:
//
//   - protocol: consumer groups, and pipelined and invalid requests
//   - tiering: uploads, retention, trims, object-first topics, crashes and lost disks
//   - transactions: transactions and exactly-once applications
//   - policies: policies, rules and erase requests
//   - restore: rebuilds from damaged or outdated buckets, backups and undo
//   - script: scripted orders of concurrent operations
//   - workload: random operations on one node, compared with a model
//   - simulation: clusters and single nodes under seeded faults, on a fake clock
//
// Tests with real servers or processes:
//
//   - bucketfaults: a node whose S3 requests fail
//   - pressure: a node's reported traffic, compared with what the S3 server received
//   - e2e: the program with real clients, and most benchmarks
//   - multinode: clusters of processes on PostgreSQL, and rolling upgrades
//   - released: the names and stored data of the releases
//   - deploy: the files in docs/deploy
//   - machine: deployments and power cuts in a virtual machine
//   - stores: MinIO, SeaweedFS, Garage and other object stores
//   - clients: third-party clients, and the comparison with Apache Kafka
//
// Checks of the repository:
//
//   - layers: import rules and style
//   - manual: links and commands in the documentation
//   - mutants: deliberate bugs that the tests must detect
//
// Tools:
//
//   - await: waits for a condition
//   - binary: runs the program or a release as a child process
//   - bubble: runs a test on a fake clock
//   - certs: writes TLS certificates
//   - cluster: runs several nodes in process
//   - faultproxy: injects faults into HTTP requests and TCP links
//   - issuer: serves OpenID Connect tokens
//   - localcluster: runs the three nodes of `make cluster`
//   - loopback: provides loopback addresses
//   - pgsrv: runs a PostgreSQL server
//   - s3srv: runs an S3 server
//   - internal/drive: applies common steps and checks to a Node
//   - internal/gocache: lets tests that run the go command share its caches
//   - internal/memnet: provides an in-memory network
//   - internal/secrets: helps to find records that should have been erased
package testenv
