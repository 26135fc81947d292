// Package control is the control plane: what is true for the whole cluster.
// Topics, configurations, leader epochs, remote segments, producer ids, group
// offsets and users are rows of a Store; the bucket holds the cluster's claim, every change
// of topics and configurations before it is answered, and snapshots.
//
// Every mutation carries a Fence and is compared with it in the transaction that
// makes the change. State moves are compare-and-set on the old state.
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
	Configs    map[string]string // only what was set; never nil
	Partitions []Partition       // by index, dense from 0
	Rev        Rev               // of its last change
	CreatedAt  time.Time
}

// Partition is the control plane's row of a partition.
type Partition struct {
	Index  int32
	Gen    tiers.HistoryGen
	Leader tiers.NodeID
	Epoch  tiers.LeaderEpoch
	// FirstEpoch is the leader epoch in which the history began: what belongs to an
	// earlier one belongs to records that are gone (spec s2.4).
	FirstEpoch tiers.LeaderEpoch
	LogStart   tiers.Offset // of the whole log, once something raised it; else 0
	// Replicas are the nodes that have the partition, the leader too, and InSync those
	// of them that hold back the high watermark. Nil: the leader has it alone. Neither
	// is ever changed in place.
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

	// SlotEpoch is that of the slot of the group whose rows it is about to change; 0 as
	// long as nobody has taken the slot. Nothing else asks for it.
	SlotEpoch int64
	// AsOf, if not 0, is the revision against which a change of a topic was validated. A
	// ClusterStore rejects the change if the topic is newer; see CheckAsOf.
	AsOf Rev
}

// NewTopic asks for a topic.
type NewTopic struct {
	ID         tiers.TopicID // zero: the store makes one
	Name       string
	Partitions int32
	Configs    map[string]string
	// Replicas are the nodes of each partition, its leader first. Nil: the session's
	// node has all of them alone.
	Replicas [][]tiers.NodeID
}

// NodeInfo is what others have to know of a node.
type NodeInfo struct {
	ID    tiers.NodeID `json:"id"`
	Epoch int64        `json:"epoch"` // of its last session
	Kafka string       `json:"kafka"` // host:port for clients; empty: it is away
	Peer  string       `json:"peer"`  // host:port for the other nodes; empty: it has no listener for them
	Rack  string       `json:"rack"`
	// Listeners maps the name of each client listener to its host:port, as a URL query string.
	Listeners string `json:"listeners,omitempty"`
}

// Away reports whether the node serves nobody: it has not announced itself since it
// was away, or somebody has said that it is.
func (n NodeInfo) Away() bool { return n.Kafka == "" }

// Election makes a replica the leader of its partition.
type Election struct {
	Partition tiers.PartitionID
	Leader    tiers.NodeID
	// Unclean lets one lead that is not in sync: what only the others have is lost.
	Unclean bool
	// Without are nodes that are away: they are in sync no longer, and nobody waits for
	// them. The leader stays.
	Without []tiers.NodeID
}

// Change is one change of topics, configurations or log starts: what is in the
// bucket before it is answered, and what watchers get.
type Change struct {
	Rev     Rev
	Topic   Topic // after the change; before it if Deleted
	Deleted bool
	Raised  *Raised // not nil: this alone changed, and Topic is empty
}

// Raised is a log start that moved up: what has to be known of a topic that may
// have very many partitions (R8).
type Raised struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	LogStart  tiers.Offset
}

// OffsetCommit is the committed offset of a group for one partition (spec H11).
type OffsetCommit struct {
	Group     string
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Offset    tiers.Offset
	Epoch     tiers.LeaderEpoch // leader epoch of the last consumed record, NoEpoch if not given
	Metadata  string
	At        time.Time

	// Raise makes it the commit of a poll (H6): it moves progress up from Since,
	// which was stored when the records were read (NoOffset: nothing was), and
	// changes nothing if there is more by now, or if somebody has moved it back.
	// Neither is kept.
	Raise bool
	Since tiers.Offset
}

// Group is what must be known of a consumer group besides its offsets: its last
// generation, and who was in it. Groups that only have offsets have none.
type Group struct {
	ID           string
	Generation   int32
	ProtocolType string
	Since        time.Time // of its state
	Size         int       // members
	Members      []byte    // as gateway/groups keeps them; nil: there are none
}

// State is everything that a Store holds: what a snapshot carries and a rebuild
// loads.
type State struct {
	Cluster      string // cluster id, 22 characters
	Rev          Rev
	NextProducer int64
	NextEpoch    tiers.LeaderEpoch     // that new partitions begin in: above all that deleted topics had
	Snapshots    int64                 // that were begun, this one too: a copy from before one has fewer
	Topics       []Topic               // by id
	Segments     []tiers.RemoteSegment // by partition, gen, base, id
	Offsets      []OffsetCommit        // by group, partition, gen
	Groups       []Group               // by id
	Users        []User                // by name
	Secret       []byte                // of the cluster; nil: the store that loads this keeps its own

	Documents       []Document // by kind and key
	DocumentVersion int64      // see DocumentStore.DocumentVersion
}

// Store is one engine of the control plane. gateway/control/controltest is what
// each must pass. All methods are safe for concurrent use; a mutation is durable
// when it returns nil. Errors are *tiers.Error.
type Store interface {
	// Err says why everything is refused until the store is opened again, nil if it is not.
	Err() error

	// What owners call, through RegistryOf. The mutations compare Fence.Gen and
	// Fence.Epoch with the partition's row and Fence.NodeEpoch with its leader's
	// session.

	// Segments is that of partition.Registry, and so are the four below.
	Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error)
	CopyStarted(ctx context.Context, f partition.Fence, s tiers.RemoteSegment) error
	CopyFinished(ctx context.Context, f partition.Fence, s tiers.RemoteSegment) error
	DeleteStarted(ctx context.Context, f partition.Fence, id tiers.SegmentID) error
	DeleteFinished(ctx context.Context, f partition.Fence, id tiers.SegmentID) error
	// RaiseLogStart moves a partition's log start up. It is a change with a
	// revision of its own; that of the topic stays. A lower or equal offset changes
	// nothing. It returns the revision up to which changes must be in the bucket
	// for the log start to be known there: an equal one may be on its way still.
	RaiseLogStart(ctx context.Context, f partition.Fence, o tiers.Offset) (Rev, error)

	// Cluster returns the cluster id, made at the first start.
	Cluster(ctx context.Context) (string, error)
	// OpenSession registers the node: its node epoch rises, and so does the
	// leader epoch of every partition that it leads. That is a change of the topics
	// that other nodes have too.
	OpenSession(ctx context.Context, node tiers.NodeID) (Session, error)
	// Announce says where the session's node is to be found; Nodes returns that of all
	// nodes that ever had a session, by id.
	Announce(ctx context.Context, s Session, n NodeInfo) error
	Nodes(ctx context.Context) ([]NodeInfo, error)
	// Elect begins a leader epoch with another leader, or the same. A node that is not
	// in sync is Conflict unless that is accepted.
	Elect(ctx context.Context, s Session, e Election) (Topic, error)
	// SetInSync is that of partition.Registry.
	SetInSync(ctx context.Context, f partition.Fence, in []partition.Member) error

	// CreateTopic begins history 1 of every partition, in a leader epoch above all that
	// deleted topics had (H12). It fails with TopicExists, also while the name's letters
	// clash with another topic's (a.b and a_b, report row 15).
	CreateTopic(ctx context.Context, s Session, t NewTopic) (Topic, error)
	// AddPartitions raises the count to n; fewer or equal is InvalidPartitions. The
	// replicas are those of the new ones, as for NewTopic.
	AddPartitions(ctx context.Context, s Session, id tiers.TopicID, n int32, replicas ...[]tiers.NodeID) (Topic, error)
	// SetConfigs replaces the configs that are set by those given. ifRev, if not
	// 0, must be the topic's Rev: else Conflict. Settings equal to those that
	// there are change nothing, not even the Rev.
	SetConfigs(ctx context.Context, s Session, id tiers.TopicID, ifRev Rev, configs map[string]string) (Topic, error)
	// DeleteTopic removes the topic; its segments go to DeleteStarted and stay
	// listed by Doomed until DeleteFinished. Its group offsets go.
	DeleteTopic(ctx context.Context, s Session, id tiers.TopicID) (Rev, error)
	// Purge gives partitions of a topic new histories, in a new leader epoch, with
	// log start 0 (H11, H12): this alone empties them. Segments of the histories
	// that end go to DeleteStarted and are listed by Doomed; group offsets of them
	// go. A partition that has come to its history in to, or further, is left
	// alone, so that a purge which is repeated takes no new records.
	Purge(ctx context.Context, s Session, id tiers.TopicID, to map[int32]tiers.HistoryGen) (Topic, error)
	// Topics returns all topics by name.
	Topics(ctx context.Context) ([]Topic, error)
	// LastRev returns the revision of the last change, 0 if there was none.
	LastRev(ctx context.Context) (Rev, error)
	// Changes returns the changes after a revision, in order: Conflict if some of
	// them were trimmed, or if after is a revision that the store has not reached.
	Changes(ctx context.Context, after Rev) ([]Change, error)
	// TrimChanges forgets the changes up to a revision, once they are in a
	// snapshot. A lower revision than the last trim's changes nothing.
	TrimChanges(ctx context.Context, upTo Rev) error
	// Doomed returns at most limit segments in DeleteStarted whose topic or history
	// is gone, by partition, gen, base, id.
	Doomed(ctx context.Context, limit int) ([]tiers.RemoteSegment, error)
	// Buried removes rows that Doomed returned, once their objects are gone. An id
	// without a row is no error; one that is not doomed is Conflict.
	Buried(ctx context.Context, s Session, ids ...tiers.SegmentID) error

	// ProducerIDs reserves n producer ids and returns the first. No id is ever
	// given twice.
	ProducerIDs(ctx context.Context, s Session, n int64) (first int64, err error)

	// Slots returns who coordinates which groups.
	Slots(ctx context.Context) (Slots, error)
	// TakeSlots has the session's node coordinate the groups of slots, given with the
	// epochs in which it has seen them: one that somebody else took since then stays his.
	// It returns what holds now. Whatever changes rows of a group from then on must name
	// the slot's new epoch in its session, else it is NotCoordinator.
	TakeSlots(ctx context.Context, s Session, seen map[int]int64) (Slots, error)

	// CommitOffsets stores offsets, all or none. A commit for a history that is
	// not the partition's is StaleFence, one whose leader epoch is of an earlier
	// history FencedLeaderEpoch. Those with Raise are made by the partition's leader,
	// whoever coordinates the group: only what is stored is compared.
	CommitOffsets(ctx context.Context, s Session, cs []OffsetCommit) error
	// Offset returns a group's offset for one partition, in its current history.
	// ok is false if there is none.
	Offset(ctx context.Context, group string, p tiers.PartitionID) (c OffsetCommit, ok bool, err error)
	// Offsets returns a group's offsets in current histories, by partition.
	// Nothing is no error.
	Offsets(ctx context.Context, group string) ([]OffsetCommit, error)
	// DeleteOffsets forgets offsets of a group; no partitions means all.
	DeleteOffsets(ctx context.Context, s Session, group string, ps []tiers.PartitionID) error
	// Groups lists the groups that have offsets, by name.
	Groups(ctx context.Context) ([]string, error)
	// ExpireOffsets forgets offsets of a group that are still the same: one that was
	// committed again meanwhile stays. If none is left and the group has no members,
	// it is forgotten.
	ExpireOffsets(ctx context.Context, s Session, group string, cs []OffsetCommit) error

	// PutGroup stores what is known of a group's members, in place of what was.
	PutGroup(ctx context.Context, s Session, g Group) error
	// Group returns what PutGroup stored; of a group that has none the id alone.
	Group(ctx context.Context, id string) (Group, error)
	// MemberGroups lists the groups that PutGroup stored by id, without Members.
	MemberGroups(ctx context.Context) ([]Group, error)
	// DeleteGroup forgets a group with all of its offsets, and reports whether there
	// was anything to forget.
	DeleteGroup(ctx context.Context, s Session, id string) (found bool, err error)

	// PutUser stores a user: a new one (else UserExists) or, with replace, the keys of
	// one that there is (else UserNotFound), who keeps CreatedAt.
	PutUser(ctx context.Context, s Session, u User, replace bool) error
	// DeleteUser is UserNotFound if there is none.
	DeleteUser(ctx context.Context, s Session, name string) error
	// User returns a user; ok is false if there is none.
	User(ctx context.Context, name string) (u User, ok bool, err error)
	// Users returns all users by name.
	Users(ctx context.Context) ([]User, error)
	// Secret returns 32 random bytes that the cluster has shown nobody.
	Secret(ctx context.Context) ([]byte, error)

	// BeginSnapshot counts a snapshot before it is made.
	BeginSnapshot(ctx context.Context) error
	// EndSnapshot notes that the bucket has the one that began as the nth. A lower n than
	// before changes nothing.
	EndSnapshot(ctx context.Context, n int64) error
	// LastSnapshot returns the n of the last one that the bucket got for certain, 0 if
	// there is none: a bucket whose newest began earlier is an older copy.
	LastSnapshot(ctx context.Context) (n int64, err error)
	// Dump returns everything, as of one moment.
	Dump(ctx context.Context) (State, error)
	// Load fills an empty store and adopts the cluster id; a store that knows a
	// topic, a segment or a change is Conflict. Producer ids that were given out
	// already are never given again. Changes then starts after st.Rev.
	Load(ctx context.Context, st State) error
	// Surpass has every partition, of now and to come, be in leader epoch e or a later
	// one, and gives no producer id below producer.
	Surpass(ctx context.Context, e tiers.LeaderEpoch, producer int64) error
	// Close ends the store.
	Close() error
}
