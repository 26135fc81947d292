package erase

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/runner"
	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	op = "erase from"

	documentKind = "erase"
	setPrefix    = "erase/"

	// keptRequests is how many ended requests stay in the control database.
	keptRequests = 1000
	// keptParts is the same for the parts of groups.
	keptParts = 5 * maxTopics
)

// Options holds the dependencies of a Service.
type Options struct {
	Broker    *broker.Broker
	Documents control.DocumentWriter // without Publish
	Sets      *dataset.Store
	FS        fsys.FS
	DataDir   string
	Disk      *local.Disk
	Bucket    bool                        // the node has a bucket
	Settings  remote.SettingsReader       // of the bucket; may be nil
	Prune     func(context.Context) error // removes deleted segments from the node's caches
	Registry  *schemaregistry.Client      // nil: fields can be read only in JSON
	Log       hclog.Logger

	Trash      *trash.Bin // nil without a bucket
	ScratchDir string     // for temporary files; created when needed
}

// Service accepts erase requests, and serves their steps on this node. It is safe for concurrent use.
type Service struct {
	o      Options
	calls  calls
	survey mesh.Method[surveyCall, surveyed]
	runner *runner.Runner

	trashTurn pause.Turn // see eraseTrash

	mu        sync.Mutex
	scanned   map[scanKey]map[tiers.SegmentID]tiers.Offset // see partition.Owner.DropErasedObjects
	schemaIDs map[string]*knownIDs                         // by the ID of a part
}

// New returns a Service. Requests advance only while some node calls Run.
func New(o Options) *Service {
	s := &Service{o: o, scanned: map[scanKey]map[tiers.SegmentID]tiers.Offset{}}
	s.runner = runner.New(o.Broker, o.Broker.Node().ID, "erase.wake")
	s.register()
	s.survey = mesh.Register(o.Broker.Mesh(), "erase.survey", s.surveyPartitions)
	return s
}

// Keys selects the records of a request.
type Keys struct {
	Set *dataset.Set
	// PrefixLength, if positive, means that Set has a key prefix of this length instead of keys.
	PrefixLength int

	folded *dataset.Set // the keys in lower case, if some place ignores case
	seen   bitmap       // if not nil, receives the index of each match; those of folded follow those of Set
}

// newBitmap returns an empty value for seen.
func (k Keys) newBitmap() bitmap {
	if k.folded != nil {
		return newBitmap(k.Set.Len() + k.folded.Len())
	}
	return newBitmap(k.Set.Len())
}

func (k Keys) match(key []byte, ignoreCase bool) (ok bool) {
	var index uint32
	if ignoreCase {
		index, ok = k.folded.Index(lower(key))
		index += uint32(k.Set.Len())
	} else if len(key) >= k.PrefixLength {
		index, ok = k.Set.Index(key[:cmp.Or(k.PrefixLength, len(key))])
	}
	if ok && k.seen != nil {
		k.seen.add(index)
	}
	return ok
}

// selector names the stored Keys of a request.
type selector struct {
	ID           string `json:"id"`
	PrefixLength int    `json:"prefix_length,omitempty"`

	// These are set for a part of a group. No data set has the ID of a part, so a release that ignores
	// them finds no keys, and cannot compare the list with the wrong part of a record.
	Group string          `json:"group,omitempty"`
	By    *client.EraseBy `json:"by,omitempty"`
}

// compared returns what is compared with the list.
func (sel selector) compared() client.EraseBy { return *cmp.Or(sel.By, &client.EraseBy{Key: true}) }

// listID returns the ID of the data set that has the list.
func (sel selector) listID() string { return setPrefix + cmp.Or(sel.Group, sel.ID) }

// erasesOthers reports whether a matching survivor takes its key's other records with it.
func (sel selector) erasesOthers() bool { return sel.By != nil && sel.By.Compacted }

func (s *Service) load(ctx context.Context, sel selector) (Keys, error) {
	set, err := s.o.Sets.Load(ctx, sel.listID())
	keys := Keys{Set: set, PrefixLength: sel.PrefixLength}
	if err == nil && len(sel.compared().IgnoreCase) > 0 {
		keys.folded, err = s.o.Sets.Load(ctx, sel.listID()+foldedSuffix)
	}
	return keys, err
}

// part is the document of one topic of a request (docs/internals/format/erase-requests.md).
type part struct {
	Selector selector      `json:"selector"`
	TopicID  tiers.TopicID `json:"topic_id"`
	Bounds   []bound       `json:"bounds,omitempty"`  // by partition; removed when the request ends
	Writing  bool          `json:"writing,omitempty"` // records may have been removed that Status does not count
	Status   client.Erase  `json:"status"`
	Search   *searchPlan   `json:"search,omitempty"` // nil: the records that stay are not searched
	Trash    []covered     `json:"trash,omitempty"`
}

type bound struct {
	partition.EraseBound
	// RewrittenBelow is the end of the bound's records in the log that was rewritten.
	RewrittenBelow tiers.Offset       `json:"rewritten_below"`
	RewrittenEpoch *tiers.LeaderEpoch `json:"rewritten_epoch,omitempty"` // see tip
	// Searched identifies the bound's records in the log that was searched.
	Searched *tip `json:"searched,omitempty"`
}

func (b bound) rewrittenTip() tip { return tip{b.RewrittenBelow, b.RewrittenEpoch} }

// tip identifies a prefix of a log. An unclean election can replace the prefix with other records from
// before the request, even with as many.
type tip struct {
	End tiers.Offset `json:"end"`
	// Epoch is that of the last record. It is nil if that was trimmed, and from releases up to 0.4.0.
	Epoch *tiers.LeaderEpoch `json:"epoch,omitempty"`
}

func tipAt(o *partition.Owner, end tiers.Offset) tip {
	if v := o.View(); end > v.LogStart {
		return tip{end, new(v.Lineage.EpochFor(end - 1))}
	}
	return tip{End: end}
}

func (t tip) differs(other tip) bool {
	return t.End != other.End || t.Epoch != nil && other.Epoch != nil && *t.Epoch != *other.Epoch
}

func (r *part) ended() bool { return r.Status.Ended() }

// cleaned reports whether the part has nothing left to remove, and needs no job.
func (r *part) cleaned() bool { return r.ended() || r.Status.State == client.EraseFinishing }

func newID(now time.Time) string {
	return now.UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:6])
}

// setting returns the effective value of a topic setting. A topic without partitions is in the trash.
func (s *Service) setting(t control.Topic, name string) string {
	entries, _ := s.o.Broker.TopicConfigs(t.Name) // a deleted topic has none
	if len(t.Partitions) == 0 && s.o.Trash != nil {
		entries = s.o.Trash.Options().Settings.Describe(t.Configs)
	}
	if i := slices.IndexFunc(entries, func(e broker.ConfigEntry) bool { return e.Name == name }); i >= 0 {
		return entries[i].Value
	}
	return ""
}

// check returns why records cannot be erased from a topic now.
func (s *Service) check(t control.Topic) error {
	replicated := slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return len(p.Replicas) > 1 })
	switch remote := s.setting(t, "remote.storage.enable") == "true"; {
	case len(t.Partitions) == 0: // only its trash is left
	case s.setting(t, "strandline.legal.hold") == "true":
		return tiers.E(tiers.PolicyViolation, op, t.Name, "the topic is on legal hold (strandline.legal.hold)")
	case broker.ImportOf(t).Running:
		return tiers.E(tiers.PolicyViolation, op, t.Name, "the topic is being imported: erase the keys once it is open")
	case replicated && !remote:
		return tiers.E(tiers.InvalidConfig, op, t.Name,
			"the topic has several replicas and no remote storage: set remote.storage.enable=true")
	case remote && s.setting(t, "remote.log.copy.disable") == "true":
		return tiers.E(tiers.InvalidConfig, op, t.Name, "uploads are paused: set remote.log.copy.disable=false")
	}
	return s.o.Broker.Format().Check(format.RecordPolicies)
}

// onLeaders calls m, which must change nothing, for every partition of t.
func onLeaders[Out any](
	ctx context.Context, s *Service, t control.Topic, r *part, m mesh.Method[target, Out],
) ([]Out, []error) {
	return broker.OnLeaders(ctx, s.o.Broker, broker.ThroughFailover, m, r.targets(t), partitionOf(t))
}

// bind limits a part to the records that t has now.
func (s *Service) bind(ctx context.Context, t control.Topic, r *part) error {
	bounds, errs := onLeaders(ctx, s, t, r, s.calls.bound)
	if err := cmp.Or(errs...); err != nil {
		return tiers.E(tiers.Other, op, t.Name,
			"nothing was erased, because a partition has no working leader; see `strandline cluster status`: %w", err)
	}
	for i, b := range bounds {
		if r.Selector.Group != "" {
			r.Status.Partitions[i].EndOffset = new(int64(b.End))
		}
		r.Bounds = append(r.Bounds, bound{EraseBound: b})
	}
	return nil
}

// publish stores a request that has started in the bucket.
func (s *Service) publish(ctx context.Context, id string) error {
	if err := s.o.Broker.Snapshot(ctx); err != nil {
		return tiers.E(tiers.RemoteUnavailable, "erase records", "",
			"request %s has started, but it is not in the bucket yet, so a rebuild would lose it: %w", id, err)
	}
	return nil
}

// List returns the requests for topics of a name, oldest first.
func (s *Service) List(ctx context.Context, topic string) ([]client.Erase, error) {
	all, err := s.read(ctx)
	out := []client.Erase{}
	for _, r := range all.parts {
		if r.Status.Topic != topic {
			continue
		}
		st := shown(r)
		i := slices.IndexFunc(all.requests, func(g *request) bool { return g.ID == r.Selector.Group })
		if i >= 0 && r.cleaned() && !r.ended() { // the obstacle is in another topic, or concerns all
			receipt := all.requests[i].receipt()
			st.Waiting, st.Blocked = append(st.Waiting, receipt.Waiting...), receipt.Blocked
		}
		if st.State == client.EraseIncomplete { // clients of release 0.3.0 would wait for it to end
			st.State, st.Incomplete = client.EraseAbandoned, true
		}
		out = append(out, st)
	}
	return out, err
}

// shown returns the status of a part, with empty lists in place of null.
func shown(r *part) client.Erase {
	out := r.Status
	if out.State == client.EraseFinishing && len(out.Waiting) == 0 {
		out.Waiting = []string{finishing}
	}
	if out.State == client.EraseFinishing && r.Selector.Group != "" {
		out.Waiting, out.Blocked = []string{"waiting for the request to finish in all of its topics"}, nil
	}
	for _, list := range []*[]string{&out.Waiting, &out.Blocked, &out.Remaining} {
		*list = append([]string{}, *list...)
	}
	return out
}

func (s *Service) parts(ctx context.Context) ([]*part, error) {
	documents, err := s.o.Documents.Store.Documents(ctx, documentKind)
	all := make([]*part, len(documents))
	for i, d := range documents {
		if err := json.Unmarshal(d.Body, &all[i]); err != nil {
			return nil, tiers.E(tiers.StorageFailed, "read erase request", d.Key, "%w", err)
		}
	}
	slices.SortStableFunc(all, func(a, b *part) int { return a.Status.RequestedAt.Compare(b.Status.RequestedAt) })
	return all, err
}

// save stores a part. One that is cleaned stays so, even if a former controller still works on it.
func (s *Service) save(ctx context.Context, r *part) error {
	return s.o.Documents.Update(ctx, documentKind, r.Selector.ID, func(body []byte) ([]byte, error) {
		var stored part
		if json.Unmarshal(body, &stored) == nil && stored.cleaned() {
			return nil, tiers.E(tiers.InvalidRequest, op, r.Status.Topic, "request %s has ended", r.Status.ID)
		}
		return json.Marshal(r)
	})
}

// edit changes a stored part, unless it has ended.
func (s *Service) edit(ctx context.Context, id string, change func(*part)) error {
	return s.o.Documents.Update(ctx, documentKind, id, func(body []byte) ([]byte, error) {
		var r part
		if json.Unmarshal(body, &r) != nil || r.ended() {
			return body, nil //nolint:nilerr // it was deleted after it had ended
		}
		change(&r)
		return json.Marshal(&r)
	})
}

// abandon ends a part that cannot continue. The list of a group stays for its other parts.
func (s *Service) abandon(ctx context.Context, r *part, reason string) error {
	if err := s.deleteList(ctx, r.Selector.ID); err != nil {
		return err
	}
	r.conclude(s.o.Broker.Now(), false)
	r.Status.State, r.Status.Blocked = client.EraseAbandoned, []string{reason}
	if err := s.save(ctx, r); err != nil {
		return err
	}
	s.logEnd(r, client.EraseAbandoned, reason)
	return nil
}

func (s *Service) logEnd(r *part, state, reason string) {
	s.o.Log.Info("erase request ended", "topic", r.Status.Topic, "request", r.Status.ID,
		"state", state, "records", r.Status.Records, "reason", reason)
}
