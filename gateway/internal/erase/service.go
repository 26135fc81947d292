package erase

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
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
	"github.com/strandline-io/strandline/gateway/internal/registry"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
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
	Prune     func(context.Context) error // removes deleted segments from the node's caches
	Registry  *registry.Client            // nil: fields can be read only in JSON
	Log       hclog.Logger
}

// Service accepts erase requests, and serves their steps on this node. It is safe for concurrent use.
type Service struct {
	o      Options
	calls  calls
	survey mesh.Method[surveyCall, surveyed]
	wake   chan struct{}

	mu      sync.Mutex
	scanned map[scanKey]map[tiers.SegmentID]tiers.Offset // see partition.Owner.DropErasedObjects
}

// New returns a Service. Requests advance only while some node calls Run.
func New(o Options) *Service {
	s := &Service{o: o, wake: make(chan struct{}, 1), scanned: map[scanKey]map[tiers.SegmentID]tiers.Offset{}}
	s.register()
	s.survey = mesh.Register(o.Broker.Mesh(), "erase.survey", s.surveyPartitions)
	return s
}

// Keys selects the records of a request.
type Keys struct {
	Set *dataset.Set
	// PrefixLength, if positive, means that Set has a key prefix of this length instead of keys.
	PrefixLength int
	// Order, if not nil, asks which keys have records. It has the index in Set of each key as submitted.
	Order []uint32
}

// Prefix selects the keys that begin with a prefix, which must not be empty.
func Prefix(prefix []byte) Keys { return Keys{Set: dataset.Of(prefix), PrefixLength: len(prefix)} }

func (k Keys) match(key []byte) bool {
	_, ok := k.index(key)
	return ok
}

// index returns the Set.Index of what matches a key.
func (k Keys) index(key []byte) (uint32, bool) {
	if len(key) < k.PrefixLength {
		return 0, false
	}
	return k.Set.Index(key[:cmp.Or(k.PrefixLength, len(key))])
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

// erasesOthers reports whether a matching survivor takes its key's other records with it.
func (sel selector) erasesOthers() bool { return sel.By != nil && sel.By.Compacted }

func (s *Service) load(ctx context.Context, sel selector) (Keys, error) {
	set, err := s.o.Sets.Load(ctx, setPrefix+cmp.Or(sel.Group, sel.ID))
	return Keys{Set: set, PrefixLength: sel.PrefixLength}, err
}

// request is the document of an erase request (docs/internals/format/erase-requests.md).
type request struct {
	Selector selector      `json:"selector"`
	TopicID  tiers.TopicID `json:"topic_id"`
	Bounds   []bound       `json:"bounds,omitempty"`  // by partition; removed when the request ends
	Writing  bool          `json:"writing,omitempty"` // records may have been removed that Status does not count
	Status   client.Erase  `json:"status"`
}

type bound struct {
	partition.EraseBound
	// RewrittenBelow is the end of the bound's records in the log that was rewritten.
	RewrittenBelow tiers.Offset `json:"rewritten_below"`
}

func (r *request) ended() bool { return r.Status.Ended() }

// cleaned reports whether the request has nothing left to remove.
func (r *request) cleaned() bool { return r.ended() || r.Status.State == client.EraseFinishing }

func newID(now time.Time) string {
	return now.UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:6])
}

func newRequest(t control.Topic, keys Keys, now time.Time) *request {
	id := newID(now)
	r := &request{Selector: selector{ID: id, PrefixLength: keys.PrefixLength}, TopicID: t.ID, Status: client.Erase{
		ID: id, Topic: t.Name, State: client.EraseRewriting, RequestedAt: now.UTC(),
		Keys: keys.Set.Len(), Prefix: keys.PrefixLength > 0,
	}}
	for _, p := range t.Partitions {
		r.Status.Partitions = append(r.Status.Partitions, client.ErasePartition{Partition: p.Index})
	}
	return r
}

// setting returns the effective value of a topic setting.
func (s *Service) setting(t control.Topic, name string) string {
	entries, _ := s.o.Broker.TopicConfigs(t.Name) // a deleted topic has none
	if i := slices.IndexFunc(entries, func(e broker.ConfigEntry) bool { return e.Name == name }); i >= 0 {
		return entries[i].Value
	}
	return ""
}

// check returns why records cannot be erased from a topic now.
func (s *Service) check(t control.Topic) error {
	replicated := slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return len(p.Replicas) > 1 })
	switch remote := s.setting(t, "remote.storage.enable") == "true"; {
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

// Count returns what Start would erase now, and changes no record.
func (s *Service) Count(ctx context.Context, t control.Topic, keys Keys) (_ client.Erase, err error) {
	if err := s.check(t); err != nil {
		return client.Erase{}, err
	}
	r := newRequest(t, keys, s.o.Broker.Now())
	// The leaders load the set from the store. If this node fails, Run deletes it.
	defer func() { err = cmp.Or(err, s.o.Sets.Delete(context.WithoutCancel(ctx), setPrefix+r.Selector.ID)) }()
	if err := s.o.Sets.Put(ctx, setPrefix+r.Selector.ID, keys.Set); err != nil {
		return client.Erase{}, err
	}
	var found findings
	if s.canSurvey(keys) {
		found, err = s.surveyKeys(ctx, t, r.Selector, keys)
	} else {
		var errs []error
		found.records, errs = onLeaders(ctx, s, t, r, s.calls.count)
		err = cmp.Or(errs...)
	}
	for i, n := range found.records {
		r.Status.Partitions[i].Records, r.Status.Records = n, r.Status.Records+n
	}
	r.Status.ID, r.Status.State = "", client.EraseDryRun
	return found.addTo(shown(r)), err
}

// onLeaders calls m, which must change nothing, for every partition of t.
func onLeaders[Out any](
	ctx context.Context, s *Service, t control.Topic, r *request, m mesh.Method[target, Out],
) ([]Out, []error) {
	return broker.OnLeaders(ctx, s.o.Broker, broker.ThroughFailover, m, r.targets(t), partitionOf(t))
}

// Start records a request for the records that t has now. The request is in the bucket when it returns.
func (s *Service) Start(ctx context.Context, t control.Topic, keys Keys) (client.Erase, error) {
	if err := s.check(t); err != nil {
		return client.Erase{}, err
	}
	r := newRequest(t, keys, s.o.Broker.Now())
	if err := s.bind(ctx, t, r); err != nil {
		return client.Erase{}, err
	}
	if err := s.o.Broker.Format().Require(ctx, format.RecordPolicies); err != nil {
		return client.Erase{}, err
	}
	found, err := s.prepare(ctx, t, r, keys)
	if err != nil {
		_ = s.o.Sets.Delete(context.WithoutCancel(ctx), setPrefix+r.Selector.ID) // Run deletes them otherwise
		return client.Erase{}, tiers.E(tiers.KindOf(err), op, t.Name, "nothing was erased: %w", err)
	}
	if err := s.save(ctx, r); err != nil { // the write may still take effect, so the keys stay
		return client.Erase{}, err
	}
	defer s.wakeController(ctx)
	if err := s.publish(ctx, r.Status.ID); err != nil {
		return client.Erase{}, err
	}
	return found.addTo(shown(r)), nil
}

// bind limits a request to the records that t has now.
func (s *Service) bind(ctx context.Context, t control.Topic, r *request) error {
	bounds, errs := onLeaders(ctx, s, t, r, s.calls.bound)
	if err := cmp.Or(errs...); err != nil {
		return tiers.E(tiers.Other, op, t.Name,
			"nothing was erased, because a partition has no working leader; see `strandline cluster status`: %w", err)
	}
	for _, b := range bounds {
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

// prepare stores the keys of a new request, and finds those without records if keys.Order asks for it.
// The request is recorded afterwards, so it never waits for a node that has failed. If this one fails
// meanwhile, Run deletes the keys.
func (s *Service) prepare(ctx context.Context, t control.Topic, r *request, keys Keys) (findings, error) {
	err := s.o.Sets.Put(ctx, setPrefix+r.Selector.ID, keys.Set)
	if err != nil || keys.Order == nil || !s.canSurvey(keys) {
		return findings{}, err
	}
	found, err := s.surveyKeys(ctx, t, r.Selector, keys)
	if err != nil {
		return found, fmt.Errorf("counting the records failed: %w", err)
	}
	if s.o.Broker.Format().Level() >= format.UnmatchedKeys {
		r.Status.UnmatchedKeys = found.unmatched
	}
	return found, nil
}

func (s *Service) wakeController(ctx context.Context) {
	node := s.o.Broker.Node().ID
	if m := s.o.Broker.Cluster(); m != nil {
		node = m.State().Controller
	}
	_, _ = s.calls.wake.Call(ctx, node, struct{}{}) // Run also polls
}

// List returns the requests for topics of a name, oldest first.
func (s *Service) List(ctx context.Context, topic string) ([]client.Erase, error) {
	all, err := s.read(ctx)
	out := []client.Erase{}
	for _, r := range all.requests {
		if r.Status.Topic != topic {
			continue
		}
		st := shown(r)
		i := slices.IndexFunc(all.groups, func(g *group) bool { return g.ID == r.Selector.Group })
		if i >= 0 && r.done() && !r.ended() { // the obstacle is in another topic, or concerns all
			receipt := all.groups[i].receipt()
			st.Waiting, st.Blocked = append(st.Waiting, receipt.Waiting...), receipt.Blocked
		}
		if st.State == client.EraseIncomplete { // clients of release 0.3.0 would wait for it to end
			st.State, st.Incomplete = client.EraseAbandoned, true
		}
		out = append(out, st)
	}
	return out, err
}

// shown returns the status of a request, with empty lists in place of null.
func shown(r *request) client.Erase {
	out := r.Status
	if r.done() && !r.ended() {
		out.Waiting, out.Blocked = []string{"waiting for the request to finish in all of its topics"}, nil
	}
	for _, list := range []*[]string{&out.Waiting, &out.Blocked, &out.Remaining} {
		*list = append([]string{}, *list...)
	}
	return out
}

func (s *Service) requests(ctx context.Context) ([]*request, error) {
	documents, err := s.o.Documents.Store.Documents(ctx, documentKind)
	all := make([]*request, len(documents))
	for i, d := range documents {
		if err := json.Unmarshal(d.Body, &all[i]); err != nil {
			return nil, tiers.E(tiers.StorageFailed, "read erase request", d.Key, "%w", err)
		}
	}
	slices.SortStableFunc(all, func(a, b *request) int { return a.Status.RequestedAt.Compare(b.Status.RequestedAt) })
	return all, err
}

// save stores a request. One that is done stays so, even if a former controller still works on it.
func (s *Service) save(ctx context.Context, r *request) error {
	return s.o.Documents.Update(ctx, documentKind, r.Selector.ID, func(body []byte) ([]byte, error) {
		var stored request
		if json.Unmarshal(body, &stored) == nil && stored.done() {
			return nil, tiers.E(tiers.InvalidRequest, op, r.Status.Topic, "request %s has ended", r.Status.ID)
		}
		return json.Marshal(r)
	})
}

// edit changes a stored request, unless it has ended.
func (s *Service) edit(ctx context.Context, id string, change func(*request)) error {
	return s.o.Documents.Update(ctx, documentKind, id, func(body []byte) ([]byte, error) {
		var r request
		if json.Unmarshal(body, &r) != nil || r.ended() {
			return body, nil //nolint:nilerr // it was deleted after it had ended
		}
		change(&r)
		return json.Marshal(&r)
	})
}

// end deletes the keys of a request, unless they are those of a group, and stores its last state. A
// reason abandons it.
func (s *Service) end(ctx context.Context, r *request, reason string) error {
	if err := s.o.Sets.Delete(ctx, setPrefix+r.Selector.ID); err != nil {
		return err
	}
	st := &r.Status
	r.conclude(s.o.Broker.Now(), false)
	if reason != "" {
		st.State, st.Blocked = client.EraseAbandoned, []string{reason}
	}
	if err := s.save(ctx, r); err != nil {
		return err
	}
	s.o.Log.Info("erase request ended", "topic", st.Topic, "request", st.ID,
		"state", st.State, "records", st.Records, "reason", reason)
	return nil
}
