// Package tiering tests how a testenv.Node stores records: uploads, retention, trims, reads from the bucket,
// object-first topics, and recovery from crashes and lost disks.
package tiering
