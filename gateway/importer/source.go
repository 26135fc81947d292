// Package importer copies topics from Apache Kafka to a Strandline node and keeps their offsets.
//
// It reads a running cluster, the log directories of stopped brokers or the bucket of a Strandline cluster,
// and never writes to them. Repair restores the objects that a running node has lost from its backup. The
// package serves the commands and their tests, and is not offered to other modules.
//
// Committed batches are sent to the admin API without their producer fields, and empty batches cover
// every other offset. A partition's end on the node is therefore all the progress there is to store,
// and the node rejects batches that do not start there. After any error, a partition resumes by
// reading that end and comparing its newest records with the source.
//
// # Malformed batches and gaps
//
// A wrong max timestamp is replaced. Records with repeated or unordered offsets keep those that a
// Java consumer sees, and the records that it skips get the batch's unused offsets. If an offset is
// outside its batch, the records are numbered in order.
//
// Compaction in Redpanda and older Kafka can leave the last offsets of a partition without a batch.
// They become a gap once repeated fetches of the first, and a fetch of the last, return nothing,
// unless the source is throttling or has them in remote storage. A source that returns nothing for
// another reason looks the same, so the import warns with the offsets. It fetches them again before
// it copies later records and before it opens the topic, and fails if they now have records. Finding
// such a gap takes about 2 s for each partition of a compacted topic, and 13 s otherwise.
//
// # Changes in the source
//
// Until the topic opens, the groups strandline-import-settings and strandline-import-groups record
// where its settings came from and which groups have used it. If they are lost, it is not known
// which side changed a setting. The value that lets fewer records expire then wins, other settings
// stay, and the differences are shown.
//
// The import looks for groups every 5 s, or less often if that is slow. A group that is no longer
// listed is still asked for its offsets. If it has none, a note says so, and nothing is deleted on
// the node. If a source refuses DescribeConfigs, or closes the connection three times while it
// answers other requests, the settings count as unknown until it answers.
//
// The copy keeps records of an uncompacted topic that the source removes later, unless they are
// below its log start. The import warns if they are among the newest 100.
//
// Most of the final step's time goes to uploads, of which the node runs copy.workers at once. They
// begin during the wait.
//
// # The final step
//
// The final step catches up and checks that the source is no longer in use: no open transactions, no
// group members on either side, and no writes or commits for --quiet-period. It then compares the
// start and end offsets and the newest 100 records of every partition, adopts changed settings,
// copies the groups' offsets, uploads the remaining records and opens the topics. Older records are
// protected by Kafka's checksums, which are verified as they are read.
package importer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Source is a [Cluster], [LogDirs] or a [Bucket].
type Source interface {
	// describe returns the selected topics. It precedes the other calls, and is repeated if the
	// source is live.
	describe(ctx context.Context, s selection) (description, error)
	// bounds returns the current bounds of each topic's partitions, or the reason why it has none.
	bounds(ctx context.Context, topics []sourceTopic) (map[string][]bounds, map[string]error, error)
	// read calls f in order for the batches that overlap [from, to), whose checksums it has verified.
	// committed is false for markers and aborted records. A batch is valid only during the call.
	read(ctx context.Context, tp tiers.TopicPartition, b bounds, from, to tiers.Offset, f visitor) error
	// recheck takes partitions that seemed to have no batch from an offset on. It returns those of which
	// that is no longer certain.
	recheck(ctx context.Context, holes []hole) []hole
	// groups returns the consumer groups that use the topics. It asks for the expected ones even if
	// the source does not list them.
	groups(ctx context.Context, topics []sourceTopic, expected []string) ([]group, error)
	// applications describes the users of the topics that will not simply resume after the import.
	applications(ctx context.Context, topics []sourceTopic, groups []group) []string
	// locate names the place where an offset is stored, for errors.
	locate(tp tiers.TopicPartition, offset tiers.Offset) string
}

type visitor func(b batch.Batch, committed bool) error

type selection struct {
	names    []string // empty: all but the internal topics
	groups   bool     // the groups will be read
	settings bool     // Options.AdoptSettings

	given map[string]string // Options.Configs
	skips func(group string) bool
}

type description struct {
	topics   []sourceTopic
	live     bool     // the source can change
	origin   string   // the prefix of the topics' identities, if no other source has it
	problems []string // reasons why the copy may be incomplete, which need confirmation
	notes    []string
}

type sourceTopic struct {
	name          string
	identity      string            // differs between any two topics, as far as the source can tell
	id            tiers.TopicID     // for fetches; zero before Kafka 2.8
	count         int               // of the partitions
	configs       map[string]string // nil if unknown
	everCompacted bool              // as far as this run knows
	err           error             // why the topic cannot be imported
}

func namesOf(topics []sourceTopic) map[string]bool {
	names := map[string]bool{}
	for _, t := range topics {
		names[t.name] = true
	}
	return names
}

// bounds are the offsets of a source partition, and what it takes to read them.
type bounds struct {
	start, stable, end tiers.Offset // log start, last stable offset and high watermark
	bytes              int64        // 0 if unknown
	leader, epoch      int32
	id                 tiers.TopicID
	compacted          bool
	sample             bool // only a few batches will be read
	// If hasty is set, a read from the offset hastyFrom on does not wait for a fetch that returns nothing.
	// The caller must pass the missing offsets to recheck before it relies on them.
	hasty     bool
	hastyFrom tiers.Offset
}

// hole is the offsets of a partition from one on up to the last stable offset.
type hole struct {
	tp   tiers.TopicPartition
	from tiers.Offset
	bounds
}

func (b bounds) sampled() bounds {
	b.sample = true
	return b
}

type group struct {
	name       string
	active     bool     // a member may be consuming one of the topics
	activeHere bool     // it has members on the node, which therefore rejects its offsets
	pending    bool     // an open transaction has offsets of one of the topics
	topics     []string // that it uses
	others     []string // the topics that are not imported, and in which it has offsets
	offsets    map[tiers.TopicPartition]commit
	err        error // the group could not be read, which matters unless it is skipped
}

type commit struct {
	offset   tiers.Offset
	metadata string
}

var (
	errDeleted = errors.New("the source has no such topic")
	// errAgain repeats a step without a warning.
	errAgain = errors.New("the import has changed")
	// errOvertaken and a conflict mean that another run is copying the same partition.
	errOvertaken = errors.New("another run of the import is copying it")
)

func isRace(err error) bool { return errors.Is(err, errOvertaken) || isKind(err, tiers.Conflict) }

// permanentError is an error that a retry cannot resolve.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func permanent(format string, args ...any) error { return permanentError{fmt.Errorf(format, args...)} }

// transient reports whether resuming may get past err. Unclassified errors come from the network.
func transient(err error) bool {
	_, invalid := errors.AsType[importbatch.InvalidError](err)
	if _, ok := errors.AsType[permanentError](err); ok || invalid || errors.Is(err, errDeleted) {
		return false
	}
	if p, ok := errors.AsType[*client.Problem](err); ok {
		return p.Retryable || p.Kind == tiers.Conflict.String() || p.Kind == tiers.FencedLeaderEpoch.String()
	}
	if k, ok := errors.AsType[*kerr.Error](err); ok {
		return k.Retriable || k == kerr.OffsetOutOfRange || k == kerr.FencedLeaderEpoch
	}
	return true
}

// isInternal reports whether a topic belongs to Kafka itself, like __consumer_offsets.
func isInternal(topic string) bool { return strings.HasPrefix(topic, "__") }
