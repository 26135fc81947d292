// Package confluent tests confluent-kafka-go. It is a separate module because that client bundles
// librdkafka and needs a C compiler. The test connects to STRANDLINE_TEST_BROKER; testenv/clients
// starts a broker and runs the test.
package confluent
