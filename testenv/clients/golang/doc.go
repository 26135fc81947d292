// Package golang tests third-party Go clients. It is a separate module to keep them out of the
// product's go.mod. The tests connect to STRANDLINE_TEST_BROKER; testenv/clients starts a broker
// and runs them, along with the test suites of franz-go and sarama.
package golang
