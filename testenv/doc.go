// Package testenv runs a whole node in process, with an in-memory file system that simulates
// power loss and an in-memory bucket with fault injection. A Scheduler pauses jobs at named
// points. Subpackages include layers (import rules), s3srv (a real S3 server), faultproxy (HTTP
// faults), binary (the program as a child process) and e2e (end-to-end tests).
package testenv
