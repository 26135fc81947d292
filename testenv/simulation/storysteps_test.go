package simulation

// The operations of stories, and the course of one story.

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// operation is one word of a story. It returns as soon as its request is answered, so transactions, erasures,
// switches, restores, reassignments and the upload of a deleted topic continue during the next steps.
type operation struct {
	name  string
	needs need
	run   func(*story)
}

// need is what an operation requires; see provide.
type need int

const (
	nothingElse need = iota
	theTopic
	someRecords
	aTransaction
	someTrash
	aCluster
	classicReplicas // a cluster, and a topic that has not begun a switch
	aSingleNode     // and the topic
)

// excludes reports whether no story of a size can meet the need.
func (n need) excludes(size string) bool {
	if size == "single" {
		return n == aCluster || n == classicReplicas
	}
	return n == aSingleNode
}

// families has all operations. A story draws the given number from each.
var families = []struct {
	draws      int
	operations []operation
}{
	{3, []operation{ // clients
		{"produce", theTopic, (*story).writeBatch},
		{"consume", theTopic, func(s *story) { s.commitOffset(s.live.stable()) }}, // commits the end offset
		{"begin", theTopic, (*story).beginWriting},
		{"process", theTopic, (*story).beginProcessing},
		{"commit", aTransaction, func(s *story) { s.endTransaction(true) }},
		{"abort", aTransaction, func(s *story) { s.endTransaction(false) }},
	}},
	{3, []operation{ // removals
		{"trim", someRecords, func(s *story) { s.trimAllBut(1, false) }},
		{"trim-all", someRecords, func(s *story) { s.trimAllBut(0, false) }},
		{"force-trim", someRecords, func(s *story) { s.trimAllBut(1, true) }},
		{"purge", someRecords, func(s *story) { s.purge(false) }},
		{"force-purge", someRecords, func(s *story) { s.purge(true) }},
		{"shorten", someRecords, (*story).shortenRetention},
		{"delete", someRecords, (*story).deleteTopic},
		{"recreate", someRecords, func(s *story) { s.deleteTopic(); s.createTopic() }},
		{"auto-recreate", someRecords, func(s *story) { s.deleteTopic(); s.createImplicitly() }},
	}},
	{1, []operation{ // what follows them
		{"erase", nothingElse, func(s *story) { s.eraseKey(false) }},
		{"erase-by-field", nothingElse, func(s *story) { s.eraseKey(true) }},
		{"undo", someTrash, (*story).undoLatest},
	}},
	{2, []operation{ // administration
		{"wait", nothingElse, func(s *story) { s.checkExpiry(10 * time.Second) }},
		{"empty-trash", someTrash, (*story).emptyTrash},
		{"hold", theTopic, func(s *story) { s.setHold(true) }},
		{"upload", theTopic, func(s *story) { s.uploadStable(storyTopic) }},
		{"merge", theTopic, refusable((*story).merge)},
		{"compact", theTopic, refusable((*story).compact)},
		{"redact", theTopic, (*story).redact},
		{"module", theTopic, (*story).activateModule},
		{"roll-back", theTopic, (*story).rollBack},
		{"switch", theTopic, refusable((*story).switchToObjectFirst)},
		{"verify", theTopic, (*story).verify},
		{"sweep", nothingElse, (*story).sweep},
		{"reset-group", theTopic, (*story).resetGroup},
		{"force-abort", aTransaction, (*story).abortAsOperator},
		{"backup", nothingElse, (*story).backUp},
		{"import", someRecords, func(s *story) { s.importBackup(false) }},
		{"import-old", someRecords, func(s *story) { s.importBackup(true) }},
		{"move", nothingElse, (*story).move}, // to another bucket
		{"drain", aCluster, (*story).drainLeader},
		{"elect", aCluster, (*story).electPreferred},
		{"reassign", aCluster, func(s *story) { s.evacuate(s.leader()) }},
		{"replace-node", aCluster, (*story).replaceLeader},
	}},
	{2, []operation{ // faults and recovery
		{"restart", nothingElse, suffering(everyNode(restart), 0)},
		{"crash", nothingElse, suffering(crash((*mem.FS).KillCopy), 2*lease)},
		{"power-failure", nothingElse, suffering(everyNode(powerFailure), 0)},
		{"bucket-down", nothingElse, suffering(cluster.fault("bucket down").inject, lease)},
		{"bucket-flaky", nothingElse, suffering(cluster.fault("bucket flaky").inject, lease)},
		{"bucket-slow", nothingElse, suffering(raise(func(w *world) *atomic.Int32 { return &w.bucketSlow }), 2*lease)},
		{"bucket-full", nothingElse, suffering(fillBucket, 2*lease)},
		{"restart-bucket-down", nothingElse, suffering(restarting(cluster.fault("bucket down").inject), 4*lease)},
		{"restart-bucket-full", nothingElse, suffering(restarting(fillBucket), 4*lease)},
		{"repair", theTopic, func(s *story) { s.loseAndRepair(false) }},
		{"repair-all", theTopic, func(s *story) { s.loseAndRepair(true) }},
		{"database-down", aCluster, suffering(outage(databaseHost), 2*lease)},
		{"unclean", classicReplicas, func(s *story) { s.failOverUncleanly(false) }},
		{"unclean-twice", classicReplicas, func(s *story) { s.failOverUncleanly(true) }},
		{"rebuild", nothingElse, func(s *story) { s.rebuildWith(gateway.RebuildDeps{}) }},
		{"rebuild-in-place", nothingElse, func(s *story) { s.rebuildWith(gateway.RebuildDeps{InPlace: true}) }},
		{"promote", nothingElse, func(s *story) { s.rebuildWith(gateway.RebuildDeps{Promote: true}) }},
		{"promote-in-place", aSingleNode, (*story).promoteInPlace}, // a cluster's survivor must be real PostgreSQL
	}},
}

// refusable makes a step count as skipped unless its request is accepted.
func refusable(run func(*story) (accepted bool)) func(*story) {
	return func(s *story) { s.refused = !run(s) }
}

func allOperations() (out []operation) {
	for _, f := range families {
		out = append(out, f.operations...)
	}
	return out
}

func operationNames() (names []string) {
	for _, o := range allOperations() {
		names = append(names, o.name)
	}
	return names
}

const (
	storyTopic   = "t"
	resultsTopic = "results"
)

// story is one run. Only the goroutine that tells it uses its fields.
type story struct {
	*world
	ledger

	kind   string
	kafka  *client
	app    *txnProducer // of the latest transaction
	serial int          // the last number that a record has taken
	target *memory.Bucket

	held, redacting, hadModule bool
	restoring                  *pendingRestore    // may be nil
	deleted                    string             // the hexadecimal ID of the topic that was deleted last
	frozen                     *machine           // may be nil
	erasures                   map[string][]*fact // by request, until it is complete
	copies                     []string           // the hexadecimal IDs of the topics that were restored under other names

	previews map[string]erasePreview // by request, until a step changes the topic

	done    []string // the steps that applied
	skipped []string // the others
	refused bool     // the current step

	requestsMu sync.Mutex
	requests   []*http.Request // that the admin API has accepted
}

func newStory(w *world, kind string) *story {
	w.startsReadOnly = true
	w.tune = func(c *gateway.Config) {
		c.Cluster.BalanceDelay = 0 // leaders move only in a step
		c.Topics.AutoCreate, c.Topics.DefaultReplicationFactor = true, int64(min(2, len(w.machines)))
	}
	return &story{
		world: w, kind: kind, kafka: w.newClient(), target: memory.New(),
		erasures: map[string][]*fact{}, previews: map[string]erasePreview{},
	}
}

// tell begins with two batches, of which a group has read the first. At the end, it undoes every removal.
func (s *story) tell(middle func(*story)) {
	s.start()
	s.results = newHistory(false)
	s.createNamed(resultsTopic, "delete")
	s.createTopic()
	s.writeBatch()
	s.commitOffset(s.live.stable())
	s.writeBatch()
	stopWatching := s.watchTopic()
	middle(s)
	s.note("the end of the story")
	s.awaitRestore()
	s.commitLate()
	s.awaitErasures()
	for _, p := range slices.Backward(slices.Clone(s.promises)) {
		s.undo(p)
		s.awaitRestore()
	}
	s.provide(theTopic)
	s.checkExpiry(0)
	s.writeBatch()
	s.checkTopics()
	s.checkBucket()
	stopWatching()
	s.retry("a healthy cluster", s.checkHealth)
}

// take runs operations, and checks the topics after each.
func (s *story) take(steps ...string) {
	for _, name := range steps {
		o := allOperations()[slices.Index(operationNames(), name)]
		s.note("step: %s", name)
		if !slices.Contains(keepsPreviews, name) {
			clear(s.previews)
		}
		if !s.provide(o.needs) {
			s.skipped = append(s.skipped, name)
			continue
		}
		s.refused = false
		o.run(s)
		if s.refused {
			s.skipped = append(s.skipped, name)
		} else {
			s.done = append(s.done, name)
		}
		s.checkTopics()
	}
}

// provide reports whether an operation applies. It restores or creates the topic for one that needs it.
func (s *story) provide(n need) bool {
	switch n {
	case aTransaction:
		return s.open != nil
	case someTrash:
		return len(s.promises) > 0
	case aCluster:
		return !s.single()
	case classicReplicas:
		if s.single() || !s.provide(theTopic) {
			return false
		}
		s.awaitSwitch()
		_, row := s.row(&partition{topic: &topic{name: storyTopic}})
		return classic(row)
	case aSingleNode:
		return s.single() && s.provide(theTopic)
	case theTopic, someRecords:
		s.awaitRestore()
		if s.live == nil && len(s.promises) > 0 {
			s.undoLatest()
			s.awaitRestore()
		} else if s.live == nil {
			s.createTopic()
		}
		if facts := s.live.facts; n == someRecords && (len(facts) == 0 || facts[len(facts)-1].offset <= s.live.start) {
			s.writeBatch()
		}
	case nothingElse:
	}
	return true
}

// obey ends the story if the ledger has found a breach.
func (s *story) obey(err error) {
	if err != nil {
		s.fail("%w", err)
	}
	s.must(err)
}

func (s *story) checkTopics() {
	s.noteErasures()
	if s.live != nil {
		s.checkTopic(storyTopic, s.live)
	}
	if len(s.results.facts) > 0 {
		s.checkTopic(resultsTopic, s.results)
	}
}

func (s *story) checkTopic(name string, want *history) {
	if err := want.judge(s.sight(name, want.stable())); err != nil {
		s.obey(fmt.Errorf("topic %s: %w", name, err))
	}
}

// checkBucket leaves out the copies under other names, which a request only names (docs/guide/erasing.md).
func (s *story) checkBucket() {
	for _, key := range s.bucket.Keys("") {
		if !mentions(key, s.copies) {
			content, _ := s.bucket.Bytes(key)
			s.obey(s.judgeObject(key, string(content)))
		}
	}
}

func mentions(key string, topicIDs []string) bool {
	return slices.ContainsFunc(topicIDs, func(id string) bool { return strings.Contains(key, id) })
}

// RoundTrip notes the requests that succeed, for TestStoriesAccountForEveryRoute.
func (s *story) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.transport().RoundTrip(r)
	if err == nil && resp.StatusCode < http.StatusMultipleChoices {
		s.requestsMu.Lock() // an import sends several at once
		defer s.requestsMu.Unlock()
		s.requests = append(s.requests, r)
	}
	return resp, err
}

// api returns a client of any running node.
func (s *story) api() *admin.Client {
	up := slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m.release != nil || m == s.frozen })
	return admin.New(pick(s.dice, up).adminAddress(), &http.Client{Transport: s, Timeout: time.Minute})
}

// request repeats a call for as long as its error invites that, and returns its result or its refusal.
func request[T any](s *story, call func(*admin.Client) (T, error)) (out T, refusal error) {
	s.retry("an admin request", func() (err error) {
		out, err = call(s.api())
		if p, ok := errors.AsType[*admin.Problem](err); ok && !p.Retryable {
			s.note("refused: %v", err)
			refusal = err
			return nil
		}
		return err
	})
	return out, refusal
}

// granted is request for a call that must not be refused.
func granted[T any](s *story, call func(*admin.Client) (T, error)) T {
	return checked(request(s, call))(s.world)
}

// order is request for a call without a result.
func (s *story) order(call func(*admin.Client) error) error {
	_, refusal := request(s, func(a *admin.Client) (struct{}, error) { return struct{}{}, call(a) })
	return refusal
}
