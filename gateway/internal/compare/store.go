package compare

import "github.com/strandline-io/strandline/tiers"

// Store is the evidence about one store. Each kind of store has only some of it, and a zero field proves nothing.
type Store struct {
	Cluster string

	Revisions, Snapshots, Producers, Commits Count

	Claim *Claim // of a bucket or a backup
	// ReleasedBy is the start that has released a bucket's claim, and LastStart the latest one of a data directory.
	ReleasedBy, LastStart string

	Topics map[tiers.TopicID]Topic   // of a store with metadata
	Logs   map[tiers.PartitionID]Log // of a data directory

	// Lacks describes what the store was found to lack, and would never have deleted.
	Lacks []string
	// Unregistered describes objects of a bucket for which the other store has no row, and Missing the reverse.
	Unregistered, Missing []string
	// Unread describes the evidence that is unreadable, malformed or skipped.
	Unread []string
}

// Count is a number that only grows. A write reaches the database before the bucket, so a database may be ahead of
// what it expects of the bucket.
type Count struct {
	Has     int64 // how far this store has come
	Expects int64 // how far every current store must have come
}

// Reached returns the Count of a store that every current store has caught up with.
func Reached(n int64) Count { return Count{Has: n, Expects: n} }

// Topic is what a store's metadata has about a topic.
type Topic struct {
	Name      string
	Histories []tiers.HistoryGen // by partition
	Deleted   bool               // the metadata proves that the topic is gone
}

// Log is a partition's directory.
type Log struct {
	History tiers.HistoryGen
	Epoch   tiers.LeaderEpoch // the newest, or NoEpoch if it is unknown
	Start   tiers.Offset      // the log start offset, or 0 if it is unknown
}

// Scope selects the evidence to gather about a bucket and a database, beyond the counts of their journals.
type Scope struct {
	// Published is the revision up to which the database's changes should be in the bucket.
	Published int64
	// NeedsSnapshot makes a bucket without any snapshot older. Otherwise its journal counts as unreadable.
	NeedsSnapshot bool

	// These show an older database.
	Unregistered bool // list the recent segments of each partition
	Commits      bool // list the commit log

	// These show an older bucket.
	LastUpload bool // look for the most recent upload
	WAL        bool // look for the newest writes of the write-ahead log
	Objects    bool // look for every object in use, which lists all segments
}
