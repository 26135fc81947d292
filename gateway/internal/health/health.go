// Package health decides what is wrong with a node or a cluster, and what to do next. It is the only
// owner of those judgments: `strandline status`, /readyz, the metric strandline_conditions and the console
// all show its conditions. It holds no state and does no I/O.
//
// Scripts depend on two things. A code never changes its meaning. A condition is an error, and fails
// `strandline status --check`, only if a rolling restart must wait for it, or data is known to be lost or still to be
// checked after a take-over.
//
// Every condition has at least one step with a command, and the steps that accept a loss come last.
package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

// The codes of the conditions.
const (
	RecordsUnreadable    = "records-unreadable"
	PolicyLost           = "policy-lost"
	TrashLost            = "trash-lost"
	NodeFenced           = "node-fenced"
	DataDirectoryMissing = "data-directory-missing"
	DiskFailed           = "disk-failed"
	DiskFull             = "disk-full"
	DiskUnresponsive     = "disk-unresponsive"
	DiskUnwritable       = "disk-unwritable"
	DatabaseFailed       = "database-failed"
	DatabaseNoStandby    = "database-no-standby"
	DatabaseUnavailable  = "database-unavailable"
	LeaseLost            = "lease-lost"
	BucketUnavailable    = "bucket-unavailable"
	NodeOffline          = "node-offline"
	PartitionLeaderless  = "partition-leaderless"
	PartitionOffline     = "partition-offline"
	WALBlocked           = "wal-blocked"
	NodeUnreachable      = "node-unreachable"
	NodeUnfit            = "node-unfit"
	TooFewInSync         = "too-few-in-sync"
	TooFewReplicas       = "too-few-replicas"
	UnderReplicated      = "under-replicated"
	PartitionsUnchecked  = "partitions-unchecked"
	ObjectsMissing       = "objects-missing"
	UploadsFailing       = "uploads-failing"
	UploadsLate          = "uploads-late"
	MetadataNotBackedUp  = "metadata-not-backed-up"
	ConsolidationFailing = "consolidation-failing"
	WritesDelayed        = "writes-delayed"
	DatabaseSettings     = "database-settings"
	DeletionSuspended    = "deletion-suspended"
	RetentionFailing     = "retention-policy-failing"
	CompactionFailing    = "compaction-failing"
	PolicyOverdue        = "policy-overdue"
	EraseBlocked         = "erase-blocked"
	EraseReverted        = "erase-reverted"
	LogsSetAside         = "logs-set-aside"
	RestoreBlocked       = "restore-blocked"
	SwitchBlocked        = "switch-blocked"
	TransactionStalled   = "transaction-stalled"
	DeletionPending      = "deletion-pending"
	FutureTimestamps     = "future-timestamps"
	ClockWrong           = "clock-wrong"
	CertificateExpiring  = "certificate-expiring"
	ReloadFailed         = "reload-failed"
	IssuerUnreachable    = "issuer-unreachable"
	SweepIncomplete      = "sweep-incomplete"
	StatusIncomplete     = "status-incomplete"
	Other                = "other"
)

// Kind is a code with the severities that its conditions can have. They begin with the first.
type Kind struct {
	Code       string
	Severities []string
}

// Kinds returns all kinds, worst first, and causes before their effects.
func Kinds() []Kind {
	fails, shown := []string{client.SeverityError}, []string{client.SeverityWarning}
	// One slow request or one election can cause these for a moment. In a cluster they become errors when the
	// node reports them with its lease.
	lasting := []string{client.SeverityWarning, client.SeverityError}
	return []Kind{
		{RecordsUnreadable, fails},
		{PolicyLost, fails},
		{TrashLost, fails},
		{NodeFenced, fails},
		{DataDirectoryMissing, fails},
		{DiskFailed, fails},
		{DiskFull, fails},
		{DiskUnresponsive, lasting},
		{DiskUnwritable, fails},
		{DatabaseFailed, fails},
		{DatabaseNoStandby, shown},
		{DatabaseUnavailable, lasting},
		{LeaseLost, fails},
		{BucketUnavailable, lasting},
		{NodeOffline, fails},
		{PartitionLeaderless, fails},
		{PartitionOffline, lasting},
		{WALBlocked, lasting},
		{NodeUnreachable, fails},
		{NodeUnfit, fails},
		{TooFewInSync, fails},
		{TooFewReplicas, fails},
		{UnderReplicated, fails},
		{PartitionsUnchecked, fails},
		{ObjectsMissing, shown},
		{UploadsFailing, shown},
		{UploadsLate, shown},
		{MetadataNotBackedUp, shown},
		{ConsolidationFailing, shown},
		{WritesDelayed, shown},
		{DatabaseSettings, shown},
		{DeletionSuspended, shown},
		{RetentionFailing, shown},
		{CompactionFailing, shown},
		{PolicyOverdue, shown},
		{EraseBlocked, shown},
		{EraseReverted, shown},
		{LogsSetAside, shown},
		{RestoreBlocked, shown},
		{SwitchBlocked, shown},
		{TransactionStalled, shown},
		{DeletionPending, shown},
		{FutureTimestamps, shown},
		{ClockWrong, shown},
		{CertificateExpiring, shown},
		{ReloadFailed, shown},
		{IssuerUnreachable, shown},
		{SweepIncomplete, shown},
		{StatusIncomplete, shown},
		{Other, shown},
	}
}

// rank returns the position of a code in kinds. The codes of a later release come last.
func rank(kinds []Kind, code string) int {
	if i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Code == code }); i >= 0 {
		return i
	}
	return len(kinds)
}

// maxNamed limits the conditions of one code on one node, because a failed disk affects every partition.
const maxNamed = 10

// list collects conditions.
type list struct {
	node  *int32 // of the conditions that are added next
	items []client.Condition
}

// add appends a condition with the first severity of its kind.
func (l *list) add(code, cause string, next ...client.Step) {
	kinds := Kinds()
	l.items = append(l.items, client.Condition{
		Code: code, Severity: kinds[rank(kinds, code)].Severities[0], Node: l.node, Cause: cause, Next: next,
	})
}

// fail is add for a condition that is an error.
func (l *list) fail(code, cause string, next ...client.Step) {
	l.add(code, cause, next...)
	l.items[len(l.items)-1].Severity = client.SeverityError
}

// addErr adds a condition unless err is nil.
func (l *list) addErr(code string, err error, next ...client.Step) {
	if err != nil {
		l.add(code, err.Error(), next...)
	}
}

// addEach adds a condition for each cause that is not empty.
func (l *list) addEach(code string, causes []string, next ...client.Step) {
	for _, cause := range causes {
		if cause != "" {
			l.add(code, cause, next...)
		}
	}
}

// run returns a step with a command that names no object.
func run(text, command string) client.Step {
	return client.Step{Text: text, Command: "strandline " + command}
}

var plainWord = regexp.MustCompile(`^[\w./:@=+-]+$`)

// ShellWord quotes a text that a shell must not interpret.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// runOn returns a step with a command for a name, which clients choose and a shell must not interpret.
func runOn(text, command, name string, flags ...string) client.Step {
	word := ShellWord(name)
	if strings.HasPrefix(name, "-") {
		return run(text, strings.Join(slices.Concat([]string{command}, flags, []string{"--", word}), " "))
	}
	return run(text, strings.Join(slices.Concat([]string{command, word}, flags), " "))
}

// recheck is the step for a remedy that lies outside Strandline.
func recheck(remedy string) client.Step { return run(remedy+", then check again", "status") }

// doctor is the step for a cause that needs a test of the node's machine, bucket or database.
func doctor(remedy string) client.Step {
	return run(remedy+"; to find the fault, run this on the node with the configuration of serve", "doctor")
}

func lossy(s client.Step) client.Step {
	s.AcceptsLoss = true
	return s
}

func argument(tp tiers.TopicPartition) string { return fmt.Sprint(tp.Topic, "/", tp.Partition) }

// Combine returns one list, worst first, of what the nodes have found themselves and what the cluster's shared
// state shows. The latter has only a summary of a node's faults. Where that node has given the details, they
// replace the summary and take its severity.
func Combine(found, shared []client.Condition) []client.Condition {
	out := []client.Condition{}
	for _, c := range found {
		same := func(d client.Condition) bool { return d.Code == c.Code && d.Cause == c.Cause && sameNode(c, d) }
		if !slices.ContainsFunc(out, same) {
			out = append(out, c)
		}
	}
	details := len(out)
	for _, summary := range shared {
		explained := false
		for i, c := range out[:details] {
			if summary.Node != nil && sameNode(c, summary) && explains(c.Code, summary.Code) {
				out[i].Severity = summary.Severity
				explained = true
			}
		}
		if !explained {
			out = append(out, summary)
		}
	}
	if slices.ContainsFunc(out, func(c client.Condition) bool { return c.Code == RecordsUnreadable }) {
		out = slices.DeleteFunc(out, func(c client.Condition) bool { return strings.HasPrefix(c.Cause, endingCheck) })
	}
	kinds := Kinds()
	slices.SortStableFunc(out, func(a, b client.Condition) int {
		// "error" sorts before "warning".
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(rank(kinds, a.Code), rank(kinds, b.Code)))
	})
	return out
}

func sameNode(a, b client.Condition) bool {
	return a.Node == b.Node || a.Node != nil && b.Node != nil && *a.Node == *b.Node
}

func explains(detail, summary string) bool {
	if summary == DiskUnwritable {
		return slices.Contains([]string{DataDirectoryMissing, DiskFailed, DiskFull, DiskUnresponsive}, detail)
	}
	return detail == summary
}

// Line returns a condition as one line: its cause and its first step.
func Line(c client.Condition) string {
	return fmt.Sprintf("%s; %s: `%s`", human.Abridge(c.Cause), c.Next[0].Text, c.Next[0].Command)
}

// Readiness returns why a node with these conditions of its own and of its cluster can serve nothing, and a line
// for each of the other conditions.
func Readiness(conditions []client.Condition) (reasons, warnings []string) {
	for _, c := range conditions {
		if c.Code == NodeFenced || c.Code == DataDirectoryMissing {
			reasons = append(reasons, Line(c))
		} else {
			warnings = append(warnings, Line(c))
		}
	}
	return reasons, warnings
}

// Problems returns client.Cluster.Problems: the errors for which that type has no other field. The command line
// of releases up to 0.5.0 fails its check for them.
func Problems(conditions []client.Condition) []string {
	out := []string{}
	for _, c := range conditions {
		hasField := slices.Contains([]string{LeaseLost, NodeOffline, PartitionLeaderless, UnderReplicated}, c.Code)
		if c.Severity == client.SeverityError && !hasField {
			out = append(out, Line(c))
		}
	}
	return out
}
