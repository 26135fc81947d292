// Package clients tests the real binary with third-party clients and their own suites: franz-go,
// sarama, kafka-go, kafkajs, @platformatic/kafka, kafka-python, librdkafka and Kafka's tools,
// which also read partition files.
//
// Together they take minutes, so `go test` leaves them out; `make clients` installs
// what is missing and runs them. Every suite has a node of its own on a free port of
// loopback, and a time limit. What takes several nodes, such as an unclean election,
// runs against testenv/cluster.
//
// What is not written in the product's Go module lives beside this file: a Go module
// (golang), one that needs a C compiler (confluent), a Node.js package (node), Python
// scripts (python) and a list of Java archives (java). Each gets the address of its
// broker in STRANDLINE_TEST_BROKER.
package clients
