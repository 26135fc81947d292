package control

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Rev numbers the changes of topics, configurations and log starts, without gaps.
type Rev int64

// Topic is a topic with its partitions.
type Topic struct {
	ID         tiers.TopicID
	Name       string
	Configs    map[string]string // overrides only; never nil
	Partitions []Partition       // indexed by partition number
	Rev        Rev               // revision of the last change
	CreatedAt  time.Time
}

// Partition is the control database's row of a partition.
type Partition struct {
	Index  int32
	Gen    tiers.HistoryGen
	Leader tiers.NodeID
	Epoch  tiers.LeaderEpoch
	// FirstEpoch is the leader epoch in which the current history began. Earlier epochs refer to
	// purged records.
	FirstEpoch tiers.LeaderEpoch
	LogStart   tiers.Offset // across all tiers; 0 until first raised
	// Replicas lists all replicas, including the leader, and InSync is the ISR. Nil means that
	// the leader is the only replica. Neither slice is modified in place.
	Replicas []tiers.NodeID
	InSync   []tiers.NodeID
	// Seal is the state of the switch to object-first. Once the partition is sealed, LogStart is
	// its cross-tier start.
	Seal seal.State

	Placement Placement
}

// Session is a node's registration. Its epoch fences everything that an earlier
// incarnation of the node left running.
type Session struct {
	Node  tiers.NodeID
	Epoch int64

	// SlotEpoch is the epoch of the group's coordinator slot, or 0 if the slot was never taken.
	// Only group mutations check it.
	SlotEpoch int64
	// AsOf, if not 0, is the revision against which a change of a topic was validated. A
	// ClusterStore rejects the change if the topic is newer; see CheckAsOf.
	AsOf Rev
}

// NewTopic describes a topic to create.
type NewTopic struct {
	ID         tiers.TopicID // if zero, the store generates one
	Name       string
	Partitions int32
	Configs    map[string]string
	// Replicas lists each partition's replicas, leader first. If nil, the session's node is the
	// only replica.
	Replicas [][]tiers.NodeID
}

// NodeInfo is a node's registration and addresses.
type NodeInfo struct {
	ID    tiers.NodeID `json:"id"`
	Epoch int64        `json:"epoch"` // epoch of the last session
	Kafka string       `json:"kafka"` // host:port for clients; empty while offline
	Peer  string       `json:"peer"`  // host:port for other nodes; empty without an inter-node listener
	Rack  string       `json:"rack"`
	// Listeners maps the name of each client listener to its host:port, as a URL query string.
	Listeners string `json:"listeners,omitempty"`
}

// Away reports whether the node is offline: it was marked offline, or has not announced its
// addresses.
func (n NodeInfo) Away() bool { return n.Kafka == "" }

// Election makes a replica the leader of its partition.
type Election struct {
	Partition tiers.PartitionID
	Leader    tiers.NodeID
	// Unclean allows electing an out-of-sync replica, which may lose committed records.
	Unclean bool
	// Without lists offline nodes to remove from the ISR. The leader is never removed.
	Without []tiers.NodeID
}

// Change is one update to a topic, its configuration or a log start offset. It is written to the
// bucket before it is acknowledged, and delivered to watchers.
type Change struct {
	Rev     Rev
	Topic   Topic // after the change; before it if Deleted
	Deleted bool
	Raised  *Raised // if not nil, only a log start changed, and Topic is empty
}

// Raised records a new log start offset without repeating the whole topic.
type Raised struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	LogStart  tiers.Offset
}

// OffsetCommit is the committed offset of a group for one partition.
type OffsetCommit struct {
	Group     string
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Offset    tiers.Offset
	Epoch     tiers.LeaderEpoch // leader epoch of the last consumed record, NoEpoch if not given
	Metadata  string
	At        time.Time

	// Raise marks a poll's auto-commit. Since is the offset that was stored when the records were
	// read, or NoOffset. The commit is ignored if the stored offset has since passed it or was
	// rewound. Neither field is stored.
	Raise bool
	Since tiers.Offset
}

// Group is a consumer group's last generation and membership. A group that only commits offsets
// has no such row.
type Group struct {
	ID           string
	Generation   int32
	ProtocolType string
	Since        time.Time // time of the last state change
	Size         int       // number of members
	Members      []byte    // encoded by gateway/groups; nil if there are none
}

// State is the full content of a Store. Snapshots save it and rebuilds load it.
type State struct {
	Cluster      string // cluster id, 22 characters
	Rev          Rev
	NextProducer int64
	NextEpoch    tiers.LeaderEpoch     // first epoch of new partitions; above those of deleted topics
	Snapshots    int64                 // snapshots started, including this one; reveals a rollback
	Topics       []Topic               // sorted by ID
	Segments     []tiers.RemoteSegment // sorted by partition, generation, base offset and ID
	Offsets      []OffsetCommit        // sorted by group, partition and generation
	Groups       []Group               // sorted by ID
	Users        []User                // sorted by name
	Secret       []byte                // cluster secret; if nil, Load keeps the store's own

	Documents       []Document // sorted by kind and key
	DocumentVersion int64      // see DocumentStore.DocumentVersion
}

// Store is a control database engine. Every implementation must pass gateway/control/controltest.
// All methods are safe for concurrent use, and a mutation is durable when it returns nil. Errors
// are *tiers.Error.
type Store interface {
	// Err returns the failure that keeps the store offline until it is reopened, or nil.
	Err() error

	// Partition owners call the following methods through RegistryOf. The mutations compare
	// Fence.Gen and Fence.Epoch with the partition's row and Fence.NodeEpoch with its leader's
	// session.

	// Segments and the next four methods are documented on partition.Registry.
	Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error)
	CopyStarted(ctx context.Context, f partition.Fence, s tiers.RemoteSegment) error
	CopyFinished(ctx context.Context, f partition.Fence, s tiers.RemoteSegment) error
	DeleteStarted(ctx context.Context, f partition.Fence, id tiers.SegmentID) error
	DeleteFinished(ctx context.Context, f partition.Fence, id tiers.SegmentID) error
	// RaiseLogStart advances a partition's log start offset. The change gets its own revision and
	// leaves the topic's unchanged. A lower or equal offset is a no-op. The result is the
	// revision that must be published for the offset to be durable in the bucket; even after a
	// no-op, it may not be published yet.
	RaiseLogStart(ctx context.Context, f partition.Fence, o tiers.Offset) (Rev, error)

	// Cluster returns the cluster ID, which is generated at the first start.
	Cluster(ctx context.Context) (string, error)
	// OpenSession registers the node, incrementing its node epoch and the leader epoch of every
	// partition that it leads. This records a change for each affected replicated topic.
	OpenSession(ctx context.Context, node tiers.NodeID) (Session, error)
	// Announce records the addresses of the session's node. Nodes lists every node that ever had a
	// session, sorted by ID.
	Announce(ctx context.Context, s Session, n NodeInfo) error
	Nodes(ctx context.Context) ([]NodeInfo, error)
	// Elect starts a new leader epoch, possibly with the same leader. Electing an out-of-sync
	// replica fails with Conflict unless Unclean is set.
	Elect(ctx context.Context, s Session, e Election) (Topic, error)
	// SetInSync is documented on partition.Registry.
	SetInSync(ctx context.Context, f partition.Fence, in []partition.Member) error

	// CreateTopic starts history 1 of every partition, in a leader epoch above those of all deleted
	// topics. A name that exists or collides with another (a.b and a_b) is rejected; see Clash.
	CreateTopic(ctx context.Context, s Session, t NewTopic) (Topic, error)
	// AddPartitions increases the partition count to n. It fails with InvalidPartitions unless n is
	// above the current count. The replicas are those of the new partitions, as in NewTopic.
	AddPartitions(ctx context.Context, s Session, id tiers.TopicID, n int32, replicas ...[]tiers.NodeID) (Topic, error)
	// SetConfigs replaces the topic's settings. A nonzero ifRev must match the topic's Rev, or
	// the call fails with Conflict. Identical settings leave Rev unchanged. Adding DeletedMark renames the
	// topic as Topic.SetConfigs does, and counts as a deletion for the leader epochs of new topics.
	SetConfigs(ctx context.Context, s Session, id tiers.TopicID, ifRev Rev, configs map[string]string) (Topic, error)
	// DeleteTopic removes the topic and its committed offsets. Its segments move to
	// DeleteStarted, and Doomed lists them until they are deleted.
	DeleteTopic(ctx context.Context, s Session, id tiers.TopicID) (Rev, error)
	// Purge empties partitions by starting new histories, with a new leader epoch and log start
	// offset 0. The old segments move to DeleteStarted and are listed by Doomed; committed offsets
	// are deleted. A partition that has already reached its history in to is skipped, so a retry
	// does not delete new records.
	Purge(ctx context.Context, s Session, id tiers.TopicID, to map[int32]tiers.HistoryGen) (Topic, error)
	// Topics returns all topics, sorted by name.
	Topics(ctx context.Context) ([]Topic, error)
	// LastRev returns the revision of the last change, 0 if there was none.
	LastRev(ctx context.Context) (Rev, error)
	// Changes returns the changes after a revision, in order. It fails with Conflict if some of
	// them were trimmed, or if the store has not reached that revision.
	Changes(ctx context.Context, after Rev) ([]Change, error)
	// TrimChanges deletes changes up to a revision that a snapshot covers. A revision that is
	// already trimmed is a no-op.
	TrimChanges(ctx context.Context, upTo Rev) error
	// Doomed returns at most limit segments that are pending deletion because their topic was
	// deleted or purged, sorted by partition, generation, base offset and ID.
	Doomed(ctx context.Context, limit int) ([]tiers.RemoteSegment, error)
	// Buried removes rows returned by Doomed after their objects are deleted. Unknown ids are
	// ignored; a segment that is not pending deletion fails with Conflict.
	Buried(ctx context.Context, s Session, ids ...tiers.SegmentID) error

	// ProducerIDs reserves n producer IDs and returns the first. No ID is ever assigned twice.
	ProducerIDs(ctx context.Context, s Session, n int64) (first int64, err error)

	// Slots returns the coordinator slot assignment.
	Slots(ctx context.Context) (Slots, error)
	// TakeSlots assigns slots to the session's node, skipping any whose epoch differs from the
	// one given, and returns the resulting assignment. Later group mutations must carry the
	// slot's new epoch or fail with NotCoordinator.
	TakeSlots(ctx context.Context, s Session, seen map[int]int64) (Slots, error)

	// CommitOffsets stores offsets atomically. It fails with StaleFence if a commit names another
	// history, and with FencedLeaderEpoch if its leader epoch predates the current one. Commits
	// with Raise come from the partition leader and skip the coordinator check.
	CommitOffsets(ctx context.Context, s Session, cs []OffsetCommit) error
	// Offset returns a group's offset for one partition, in its current history.
	// ok is false if there is none.
	Offset(ctx context.Context, group string, p tiers.PartitionID) (c OffsetCommit, ok bool, err error)
	// Offsets returns a group's offsets in current histories, by partition. The result may be
	// empty.
	Offsets(ctx context.Context, group string) ([]OffsetCommit, error)
	// DeleteOffsets deletes a group's offsets for the given partitions, or for all if none is
	// given.
	DeleteOffsets(ctx context.Context, s Session, group string, ps []tiers.PartitionID) error
	// Groups lists the groups that have offsets, sorted by name.
	Groups(ctx context.Context) ([]string, error)
	// ExpireOffsets deletes the given offsets unless they have been committed again. A group left
	// without offsets or members is deleted.
	ExpireOffsets(ctx context.Context, s Session, group string, cs []OffsetCommit) error

	// PutGroup replaces a group's stored membership.
	PutGroup(ctx context.Context, s Session, g Group) error
	// Group returns the stored membership. For an unknown group only the id is set.
	Group(ctx context.Context, id string) (Group, error)
	// MemberGroups lists the groups that PutGroup stored, sorted by ID and without Members.
	MemberGroups(ctx context.Context) ([]Group, error)
	// DeleteGroup deletes a group and its offsets, and reports whether it existed.
	DeleteGroup(ctx context.Context, s Session, id string) (found bool, err error)

	// PutUser creates a user or fails with UserExists. With replace, it updates an existing
	// user's keys and keeps CreatedAt, or fails with UserNotFound.
	PutUser(ctx context.Context, s Session, u User, replace bool) error
	// DeleteUser deletes a user or fails with UserNotFound.
	DeleteUser(ctx context.Context, s Session, name string) error
	// User returns a user; ok is false if there is none.
	User(ctx context.Context, name string) (u User, ok bool, err error)
	// Users returns all users, sorted by name.
	Users(ctx context.Context) ([]User, error)
	// Secret returns the cluster secret: 32 random bytes that are never sent to clients.
	Secret(ctx context.Context) ([]byte, error)

	// BeginSnapshot increments the snapshot counter before a snapshot is written.
	BeginSnapshot(ctx context.Context) error
	// EndSnapshot records that snapshot n is in the bucket. A lower n than before is a no-op.
	EndSnapshot(ctx context.Context, n int64) error
	// LastSnapshot returns the number of the last completed snapshot, or 0. A bucket whose newest
	// snapshot is older was rolled back.
	LastSnapshot(ctx context.Context) (n int64, err error)
	// Dump returns a consistent copy of the whole state.
	Dump(ctx context.Context) (State, error)
	// Load fills an empty store and adopts the cluster id. It fails with Conflict if the store has a
	// topic, segment or change. Allocated producer ids are never reused. Changes then starts after
	// st.Rev.
	Load(ctx context.Context, st State) error
	// Surpass raises the leader epoch of all current and future partitions to at least e, and the
	// next producer id to at least producer.
	Surpass(ctx context.Context, e tiers.LeaderEpoch, producer int64) error
	// Close closes the store.
	Close() error
}
