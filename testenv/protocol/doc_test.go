// Package protocol tests a testenv.Node as Kafka clients see it: consumer groups, pipelined and invalid
// requests, and the settings that Kafka's tools send.
package protocol
