package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// RebuildWarning accompanies advice to rebuild from a bucket that a running node may own.
const RebuildWarning = "a rebuild stops any node that is still using the bucket"

// LostBucketAdvice is the remedy for a bucket that a node has used, and that is now empty or missing.
const LostBucketAdvice = "check the bucket setting; if the bucket is gone, stop all nodes and run " +
	"`strandline recover --backup BACKUP`"

// ErrClaimGone means that the bucket no longer has any claim.
var ErrClaimGone = errors.New("the bucket is gone or was emptied")

const (
	claimKey = "cluster/claim"
	// claimTries limits how many races with other starting processes AcquireClaim may lose.
	claimTries = 100
	// maxClaim is the size limit of a claim. It is far above what a claim needs, and small enough
	// for every store to reject the write with 412 without breaking the connection.
	maxClaim = 64 << 10
)

// ClaimOptions identify the node that claims a bucket.
type ClaimOptions struct {
	Cluster  string // cluster ID; a bucket claimed by another cluster is rejected
	Node     tiers.NodeID
	Instance string // unique to each process start
	// Known identifies the instances that ran on this data directory. A claim left by any other
	// instance is rejected, so that a cloned or replaced directory cannot write a second history.
	// Nil takes over any claim, as a rebuild or --take-over does.
	Known func(instance string) bool
	// NewLine means that this node may lack some of the previous holder's writes and may diverge
	// from them.
	NewLine bool
	Now     func() time.Time
	Log     hclog.Logger
	// Lease, if positive, promises that the holder stops serving this long after its last
	// heartbeat. The caller must run Claim.Heartbeat and obey Claim.LeaseError.
	Lease time.Duration
	// Location names the holder's host and data directory.
	Location string
	// Replaces, if set, is the PutID of the only claim that may be taken over.
	Replaces string
	// After is a generation that the new one must exceed. A copied claim can be older than the journal.
	After int64
	// CopiedAt is the time of the round, if the bucket is a backup that this claim makes live.
	CopiedAt time.Time
	// NewDatabase means that a rebuild takes the claim without the facts of the previous holder's database.
	NewDatabase bool
	// Offsets is the sum of the log ends that such a rebuild has found.
	Offsets int64
	// Reached describes the bucket from which a rebuild continues.
	Reached compare.Progress
	// Began, if set, is the progress with which a single node or a rebuild starts.
	// A backup compares its last round with that.
	Began *compare.Progress
	// Remembered, if set, is the claim as the continuing database has last seen it. It supplies the marks that a
	// lost or older claim lacks.
	Remembered *compare.Claim
}

// ClaimRecord is the content of the claim object.
type ClaimRecord struct {
	Cluster    string       `json:"cluster"`
	Generation int64        `json:"generation"`
	Node       tiers.NodeID `json:"node"`
	Instance   string       `json:"instance"`
	Line       string       `json:"line"`   // first of the consecutive instances that each kept all data of the previous one
	PutID      string       `json:"put_id"` // lets the writer recognize its own write
	Released   bool         `json:"released"`
	At         time.Time    `json:"at"`
	LeaseMs    int64        `json:"lease_ms,omitempty"` // 0: the holder has no heartbeat
	Location   string       `json:"location,omitempty"`
	// FormatLevel is the format level of the bucket, or 0 if it was never raised.
	FormatLevel int `json:"format_level,omitempty"`
	// Earlier describes the previous holders for Evidence. Releases up to 0.4.0 ignore and drop it.
	Earlier string `json:"earlier,omitempty"`
}

// Claim is this node's ownership of a bucket prefix. It is stored in cluster/claim and changed
// only by conditional writes. A prefix belongs to one cluster. The most recently started instance
// wins, which fences a cloned or replaced node.
type Claim struct {
	bucket remote.Bucket
	now    func() time.Time

	rec ClaimRecord // immutable for a single node; each write adds PutID, At, Released and FormatLevel to a copy

	replaced ClaimRecord // the one that AcquireClaim found
	acquired time.Time   // identifies the mark of this start

	turn  pause.Turn // held during a write; guards the next two fields
	etag  string     // of the latest version known to be this holder's
	level int        // the FormatLevel of that version

	deadline atomic.Pointer[time.Time] // end of the lease; nil without a lease
	leaseErr atomic.Pointer[error]

	heartbeatErr atomic.Pointer[error] // the result of the last heartbeat
}

// ReadClaim returns the claim of a bucket; ok is false if it has none.
func ReadClaim(ctx context.Context, b remote.Bucket) (rec ClaimRecord, ok bool, err error) {
	rec, _, err = readClaim(ctx, b)
	if errors.Is(err, remote.ErrNotFound) {
		return ClaimRecord{}, false, nil
	}
	return rec, err == nil, err
}

// AcquireClaim takes the claim and increments its generation. It fails with Conflict if another
// cluster holds the claim, and with RemoteUnavailable if the bucket cannot be reached.
func AcquireClaim(ctx context.Context, b remote.Bucket, o ClaimOptions) (*Claim, error) {
	for range claimTries {
		old, etag, err := readClaim(ctx, b)
		cond := remote.Cond{ETag: etag}
		switch {
		case errors.Is(err, remote.ErrNotFound):
			cond = remote.Cond{Absent: true}
			if old.Generation, err = unclaimed(ctx, b, o.Cluster); err != nil {
				return nil, claimError("acquire bucket claim", b, err)
			}
			if old.FormatLevel, err = guardedLevel(ctx, b); err != nil {
				return nil, claimError("acquire bucket claim", b, err)
			}
		case err != nil:
			return nil, claimError("acquire bucket claim", b, err)
		case o.Replaces != "" && old.PutID != o.Replaces:
			return nil, tiers.E(tiers.Conflict, "acquire bucket claim", b.String(), "node %d renewed or took the bucket's claim while this node was waiting for it to expire", old.Node)
		case old.Cluster != o.Cluster:
			return nil, tiers.E(tiers.Conflict, "acquire bucket claim", b.String(),
				"the bucket belongs to cluster %s (node %d, since %s) and this node to cluster %s: choose another bucket or "+
					"prefix, or restore that cluster with `strandline recover` into an empty data directory; "+RebuildWarning,
				old.Cluster, old.Node, old.At.Format(time.RFC3339), o.Cluster)
		case o.Known != nil && !o.Known(old.Instance) && old.Shared():
			return nil, tiers.E(tiers.Conflict, "acquire bucket claim", b.String(),
				"the bucket has belonged to a cluster on PostgreSQL since %s: start the node with --control and that database's URL", old.At.Format(time.RFC3339))
		case o.Known != nil && !o.Known(old.Instance):
			return nil, tiers.E(tiers.Conflict, "acquire bucket claim", b.String(),
				"this data directory is out of date: another data directory of cluster %s has claimed the bucket "+
					"(node %d, since %s, generation %d). Use that directory, or run `strandline recover` on an empty data "+
					"directory ("+RebuildWarning+"). To return to this one with its local records, stop the other node and run "+
					"`strandline rebuild --in-place --take-over`",
				old.Cluster, old.Node, old.At.Format(time.RFC3339), old.Generation)
		case !old.Released && o.Log != nil:
			o.Log.Info("taking over the bucket's claim, which the previous process did not release",
				"bucket", b.String(), "previous_generation", old.Generation, "previous_node", old.Node, "claim_written_at", old.At.Format(time.RFC3339))
		}
		now := o.Now()
		earlier, err := old.nextEarlier(ctx, b, o, now)
		if err != nil {
			return nil, claimError("acquire bucket claim", b, err)
		}
		c := &Claim{bucket: b, now: o.Now, replaced: old, acquired: now, rec: ClaimRecord{
			Cluster: o.Cluster, Generation: max(old.Generation, o.After) + 1, Node: o.Node, Instance: o.Instance,
			Line: old.Line, LeaseMs: o.Lease.Milliseconds(), Location: o.Location, Earlier: earlier,
		}}
		if o.NewLine || old.Line == "" {
			c.rec.Line = o.Instance
		}
		won, err := c.write(ctx, cond, false, old.FormatLevel)
		if won && !cond.Absent && b.Caps().MatchCreates {
			err = c.checkGenerationUnused(ctx)
		}
		if err != nil {
			return nil, claimError("acquire bucket claim", b, err)
		}
		if won {
			return c, nil
		}
	}
	return nil, tiers.E(tiers.Conflict, "acquire bucket claim", b.String(), "another process changed the bucket's claim during each of %d attempts; make sure that only one node uses this prefix", claimTries)
}

// KeepClaim returns the claim that an earlier start of this data directory holds, without writing it. It
// fences no copy of the directory, so the caller must not acknowledge or write anything under it.
func KeepClaim(ctx context.Context, b remote.Bucket, o ClaimOptions) (*Claim, error) {
	held, etag, err := readClaim(ctx, b)
	if err != nil {
		return nil, claimError("read bucket claim", b, err)
	}
	if held.Cluster != o.Cluster || o.Known == nil || !o.Known(held.Instance) {
		return nil, tiers.E(tiers.Conflict, "read bucket claim", b.String(), "another data directory holds the claim")
	}
	held.LeaseMs = 0
	return &Claim{bucket: b, now: o.Now, rec: held, etag: etag, level: held.FormatLevel}, nil
}

// checkGenerationUnused covers stores where If-Match creates a missing object. There a write
// also succeeds if another node took the claim and the object was then deleted.
func (c *Claim) checkGenerationUnused(ctx context.Context) error {
	newest, err := unclaimed(ctx, c.bucket, c.rec.Cluster)
	if err == nil && newest >= c.rec.Generation {
		return tiers.E(tiers.Conflict, "acquire bucket claim", c.bucket.String(), "another node has already claimed the bucket with claim generation %d; make sure that only one node uses this prefix", newest)
	}
	return err
}

// unclaimed returns the newest journal generation in a bucket whose claim was deleted. A new
// claim must not start below it, or its writes would be ignored. It also rejects another
// cluster's journal, whose snapshots would otherwise be pruned.
func unclaimed(ctx context.Context, b remote.Bucket, cluster string) (last int64, err error) {
	st, rep, err := ReadOutline(ctx, b)
	if err == nil && st.Cluster != "" && st.Cluster != cluster {
		err = tiers.E(tiers.Conflict, "acquire bucket claim", b.String(),
			"no node owns the bucket, but it holds the data of cluster %s and this node belongs to cluster %s: choose another bucket or"+
				" prefix, or restore that cluster with `strandline recover` into an empty data directory", st.Cluster, cluster)
	}
	return rep.Newest, err
}

// write conditionally stores c.rec with a fresh put id and at least the given format level. won is
// false if another writer came first. After an ambiguous error or a failed precondition, which our
// own retried write can cause, it reads the object to find the winner.
func (c *Claim) write(ctx context.Context, cond remote.Cond, released bool, level int) (won bool, err error) {
	rec, began := c.rec, time.Now()
	rec.PutID, rec.At, rec.Released = uuid.NewString(), c.now().UTC(), released
	rec.FormatLevel = max(c.level, level)
	defer func() {
		if won {
			c.extendLease(began)
		}
	}()
	body, err := json.Marshal(rec)
	if err != nil {
		return false, fmt.Errorf("encode the bucket's claim: %w", err)
	}
	if body, err = kindClaim.seal(body, false); err != nil {
		return false, err
	}
	if rec.FormatLevel > 0 {
		body = withLevelFlag(body)
	}
	obj, err := c.bucket.Put(ctx, claimKey, remote.BytesBody(body), remote.PutOptions{If: cond})
	switch {
	case err == nil:
		c.etag, c.level = obj.ETag, rec.FormatLevel
		return true, nil
	case errors.Is(err, remote.ErrPrecondition), errors.Is(err, remote.ErrConflict), errors.Is(err, remote.ErrUnknownOutcome):
	case errors.Is(err, remote.ErrNotFound): // If-Match on a claim that was deleted
		return false, nil
	default:
		return false, err
	}
	now, etag, err := readClaim(ctx, c.bucket)
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return false, nil
	case err != nil:
		return false, err
	}
	if now.Instance == rec.Instance && now.Generation == rec.Generation {
		c.etag, c.level = etag, max(c.level, now.FormatLevel)
		if rec.Shared() && now.Earlier != c.rec.Earlier { // another node of the cluster has marked its start
			c.rec.Earlier = now.Earlier
		}
	}
	return now.PutID == rec.PutID, nil
}

// Generation returns the claim's generation, which increases with every start on this bucket.
func (c *Claim) Generation() int64 { return c.rec.Generation }

// Check rereads the claim and returns StaleFence if another instance holds it.
func (c *Claim) Check(ctx context.Context) error {
	if err := c.LeaseError(); err != nil {
		return err
	}
	rec, _, err := readClaim(ctx, c.bucket)
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return tiers.E(tiers.StaleFence, "check claim", c.bucket.String(),
			"%w: the object %s, which records its owner, no longer exists", ErrClaimGone, claimKey)
	case err != nil:
		return claimError("check claim", c.bucket, err)
	case rec.Instance != c.rec.Instance || rec.Generation != c.rec.Generation:
		return tiers.E(tiers.StaleFence, "check claim", c.bucket.String(),
			"node %d took over the bucket at %s (claim generation %d; this node had %d)", rec.Node, rec.At.Format(time.RFC3339), rec.Generation, c.rec.Generation)
	}
	return nil
}

// Release marks the claim as released by a clean shutdown. The claim object is never deleted, and
// its generation never decreases.
func (c *Claim) Release(ctx context.Context) error {
	return c.rewrite(ctx, "release bucket claim", true)
}

// rewrite replaces this holder's claim. A write can lose to an earlier one of the same holder
// whose outcome was unknown, so only Check decides that the claim is lost.
func (c *Claim) rewrite(ctx context.Context, op string, released bool) error {
	if err := c.lock(ctx, op); err != nil {
		return err
	}
	defer c.turn.Release()
	return c.rewriteLocked(ctx, op, released, 0)
}

func (c *Claim) lock(ctx context.Context, op string) error {
	if err := c.turn.Take(ctx); err != nil {
		return tiers.E(tiers.TimedOut, op, c.bucket.String(), "an earlier write of the claim has not ended: %w", err)
	}
	return nil
}

func (c *Claim) rewriteLocked(ctx context.Context, op string, released bool, level int) error {
	if err := c.LeaseError(); err != nil {
		return err
	}
	tries := 3
	if c.rec.Shared() { // every node that starts can write it
		tries = claimTries
	}
	for range tries {
		won, err := c.write(ctx, remote.Cond{ETag: c.etag}, released, level)
		if err != nil {
			return claimError(op, c.bucket, err)
		}
		if won {
			return nil
		}
		if err := c.Check(ctx); err != nil {
			return err
		}
	}
	return tiers.E(tiers.RemoteUnavailable, op, c.bucket.String(), "the object store did not apply the write of the bucket's claim")
}

// readClaim also returns the ETag. It rereads an undecodable claim, so that corruption in transit
// is not mistaken for a corrupt or absent claim.
func readClaim(ctx context.Context, b remote.Bucket) (rec ClaimRecord, etag string, err error) {
	var mark *Mark
	o, corrupt, err := remote.ReadSound(ctx, b, claimKey, maxClaim, func(raw []byte) (err error) {
		if mark, err = DecodeMark(raw); err == nil && mark == nil {
			rec, err = decodeClaim(raw)
		}
		return err
	})
	switch {
	case err != nil:
		return ClaimRecord{}, "", err
	case mark != nil:
		return ClaimRecord{}, "", mark.refusal(b)
	case errors.Is(corrupt, remote.ErrNotFound):
		return ClaimRecord{}, "", corrupt
	case corrupt != nil:
		return ClaimRecord{}, "", tiers.E(tiers.CorruptMessage, "read bucket claim", b.String(),
			"the object %s is corrupt: %w; if no node uses the bucket, delete that object and start again; a "+
				"cluster needs `strandline recover` before it starts", claimKey, corrupt)
	}
	return rec, o.ETag, nil
}

func decodeClaim(raw []byte) (ClaimRecord, error) {
	body, err := kindClaim.open(raw)
	if err != nil {
		return ClaimRecord{}, err
	}
	var rec ClaimRecord
	if err := json.Unmarshal(body, &rec); err != nil {
		return ClaimRecord{}, fmt.Errorf("decode the bucket's claim: %w", err)
	}
	switch {
	case rec.Cluster == "":
		return ClaimRecord{}, fmt.Errorf("the bucket's claim has no cluster id")
	case rec.Generation < 1:
		return ClaimRecord{}, fmt.Errorf("the bucket's claim has generation %d; it must be at least 1", rec.Generation)
	}
	return rec, format.Level(rec.FormatLevel).Supported()
}

// claimError wraps a bucket error with the matching error kind.
func claimError(op string, b remote.Bucket, err error) error {
	if tiers.KindOf(err) != tiers.Other {
		return err
	}
	return tiers.E(tiers.RemoteUnavailable, op, b.String(), "%w", err)
}

// SharedInstancePrefix begins the instance of a claim that belongs to a cluster's database.
const SharedInstancePrefix = "cluster-"

// Shared reports whether a cluster holds the claim. A cluster keeps the claim even while all of its
// nodes are stopped.
func (r ClaimRecord) Shared() bool { return strings.HasPrefix(r.Instance, SharedInstancePrefix) }
