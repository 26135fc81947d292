// Package policies tests retention policies, compaction policies, rules and erase requests on a testenv.Node.
package policies
