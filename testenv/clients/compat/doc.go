// Package compat sends the same requests to Apache Kafka and to Strandline, and writes the
// differences to docs/reference/compatibility.md. A difference fails the test unless reasons_test.go explains
// it. The package also runs MirrorMaker 2, Connect and Streams, and has benchmarks that compare
// the two brokers. `make compat` installs the Java archives and runs the tests.
package compat
