package txnstate

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

func nextID() (int64, error) { return 8, nil }

var (
	writer = Producer{7, 3}
	raised = Producer{7, 4}
	one    = Participant{Topic: tiers.TopicID{1}, Index: 2, JoinedIn: 5}
)

// ongoing returns a row in which p has begun a transaction.
func ongoing(t *testing.T, p Producer) *Row {
	t.Helper()
	r := &Row{ID: "a", State: Empty, Producer: p, TimeoutMs: 1000}
	if err := r.Join(p, []Participant{one, one}, time.UnixMilli(50)); err != nil || len(r.Partitions) != 1 {
		t.Fatalf("Join returned %v and left %+v", err, r)
	}
	return r
}

type step func(*Row) error

func end(p Producer, commit, raise bool) step {
	return func(r *Row) error { return r.End(p, commit, raise, nextID) }
}

func initBy(old *Producer) step {
	return func(r *Row) error { return r.Init(old, time.Second, nextID) }
}

func join(p Producer) step {
	return func(r *Row) error { return r.Join(p, nil, time.Time{}) }
}

func timeOut(r *Row) error  { return r.Abort(nextID) }
func complete(r *Row) error { r.Complete(r.Serial); return nil }

func TestTransitions(t *testing.T) {
	const ok, commit, abort, v5, v4 = tiers.Other, true, false, true, false
	for name, c := range map[string]struct {
		steps    []step // only the last may fail
		err      tiers.Kind
		state    State
		producer Producer
	}{
		"commit":                     {[]step{end(writer, commit, v4)}, ok, PrepareCommit, writer},
		"commit v5":                  {[]step{end(writer, commit, v5)}, ok, PrepareCommit, raised},
		"retry":                      {[]step{end(writer, commit, v4), complete, end(writer, commit, v4)}, ok, CompleteCommit, writer},
		"retry in an older version":  {[]step{end(writer, commit, v5), complete, end(writer, commit, v4)}, ok, CompleteCommit, raised},
		"retry of an abort":          {[]step{end(writer, abort, v5), complete, end(writer, abort, v5)}, ok, CompleteAbort, raised},
		"abort after commit":         {[]step{end(writer, commit, v5), end(writer, abort, v5)}, tiers.InvalidTxnState, PrepareCommit, raised},
		"commit after abort":         {[]step{end(writer, abort, v4), complete, end(writer, commit, v4)}, tiers.InvalidTxnState, CompleteAbort, writer},
		"empty abort v5":             {[]step{end(writer, commit, v5), complete, end(raised, abort, v5)}, ok, CompleteAbort, Producer{7, 5}},
		"empty commit v5":            {[]step{end(writer, commit, v5), complete, end(raised, commit, v5)}, tiers.InvalidTxnState, CompleteCommit, raised},
		"join while prepared":        {[]step{end(writer, commit, v4), join(writer)}, tiers.ConcurrentTransactions, PrepareCommit, writer},
		"another producer ID":        {[]step{join(Producer{9, 3})}, tiers.InvalidProducerIDMapping, Ongoing, writer},
		"commit after a timeout":     {[]step{timeOut, complete, end(writer, commit, v5)}, tiers.ProducerFenced, CompleteAbort, raised},
		"old abort after a timeout":  {[]step{timeOut, complete, end(writer, abort, v4)}, tiers.ProducerFenced, CompleteAbort, raised},
		"recovery after a timeout":   {[]step{timeOut, complete, initBy(&writer)}, ok, CompleteAbort, raised},
		"timeout after the decision": {[]step{end(writer, commit, v4), timeOut}, ok, PrepareCommit, writer},
		"take-over":                  {[]step{initBy(nil), complete, initBy(nil)}, ok, Empty, Producer{7, 5}},
		"take-over keeps a commit":   {[]step{end(writer, commit, v4), initBy(nil)}, ok, PrepareCommit, writer},
		"no recovery from take-over": {[]step{initBy(nil), complete, initBy(&writer)}, tiers.ProducerFenced, CompleteAbort, raised},
		"no abort after take-over":   {[]step{initBy(nil), complete, end(writer, abort, v5)}, tiers.ProducerFenced, CompleteAbort, raised},
		"retry of Init":              {[]step{end(writer, abort, v4), complete, initBy(&writer), initBy(&writer)}, ok, Empty, raised},
		"delayed Init":               {[]step{initBy(&writer), complete, join(raised), initBy(&writer)}, tiers.ProducerFenced, Ongoing, raised},
	} {
		r := ongoing(t, writer)
		var err error
		for _, s := range c.steps {
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			err = s(r)
		}
		if (err == nil) != (c.err == ok) || tiers.KindOf(err) != c.err || r.State != c.state || r.Producer != c.producer {
			t.Errorf("%s: error %v, state %s, producer %v; want %v, %s, %v", name, err, r.State, r.Producer, c.err, c.state, c.producer)
		}
	}
}

// KAFKA-20090: the ID stays usable when the last epoch ends.
func TestLastEpochGetsANewProducerID(t *testing.T) {
	last := Producer{7, lastEpoch}
	for name, s := range map[string]step{"timeout": timeOut, "abort": end(last, false, true), "Init": initBy(&last)} {
		r := ongoing(t, last)
		if err := s(r); err != nil {
			t.Fatal(err)
		}
		if m := r.Marker(one); m.ProducerID != 7 || m.Epoch != lastEpoch || !m.Fence || m.Commit {
			t.Errorf("%s: the marker is %+v", name, m)
		}
		for _, s := range []step{complete, end(last, false, true), initBy(&last), join(Producer{ID: 8})} {
			if err := s(r); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestPartitionLimit(t *testing.T) {
	r, more := ongoing(t, writer), make([]Participant, MaxPartitions)
	for i := range more {
		more[i].Index = int32(i)
	}
	if err := r.Join(writer, more, time.Time{}); tiers.KindOf(err) != tiers.InvalidRequest || len(r.Partitions) != 1 {
		t.Errorf("Join returned %v and left %d partitions", err, len(r.Partitions))
	}
	if err := r.Join(writer, more[1:], time.Time{}); err != nil {
		t.Error(err)
	}
}

func TestGoldenRow(t *testing.T) {
	want := ongoing(t, writer)
	want.Offsets = []Offset{{[]byte("g"), one.Topic, 2, 1, 40, 5, []byte{0xff}, 60}}
	golden, err := os.ReadFile("testdata/row.json")
	if err != nil || timeOut(want) != nil {
		t.Fatal(err)
	}
	encoded, _ := json.Marshal(want)
	if got, err := Decode("a", golden); err != nil || !reflect.DeepEqual(&got, want) || !bytes.Equal(encoded, bytes.TrimSpace(golden)) {
		t.Errorf("decoded %+v, %v; encoded %s", got, err, encoded)
	}
}

func FuzzDecode(f *testing.F) {
	golden, _ := os.ReadFile("testdata/row.json")
	f.Add(golden)
	f.Add([]byte(`{"state":"Dead"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if r, err := Decode("a", body); err == nil && body != nil && !r.State.Valid() {
			t.Errorf("accepted the state %q", r.State)
		}
	})
}
