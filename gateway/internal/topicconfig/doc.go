// Package topicconfig defines the topic settings: their defaults and valid values, the rules for changing
// them, and the configuration that they give a partition. A [Table] does no I/O. A [Validator] also checks
// the policies and data sets that the settings name.
//
// Although AlterConfigs resets omitted settings, it keeps the protections. It keeps an ack mode, a
// percentage limit, a grace period or a probation only if that is safer than the node's default.
package topicconfig
