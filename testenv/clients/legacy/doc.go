// Package legacy tests Go client versions whose batch headers carry a wrong max timestamp.
// It is a separate module because ../golang requires the current sarama.
package legacy
