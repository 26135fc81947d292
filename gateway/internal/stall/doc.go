// Package stall ends a transfer that has stopped making progress. A fixed deadline would also end one that is only
// slow, and its next attempt would then fare no better.
package stall
