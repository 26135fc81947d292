package wal

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// sample returns a WAL object, a commit log with every kind of event, and the resulting checkpoint.
func sample(extended bool) (object, commitLog, checkpoint []byte) {
	data, h := build(producer(0), "a")
	h.BaseOffset = 100
	f := flush{}
	f.assemble([]*Pending{{log: &Log{}, data: data}})
	x := newIndex()
	var encoded [][]byte
	for i, events := range [][]event{
		{{kind: eventCreate, Partition: switched(0)}, {kind: eventCreate, Partition: switched(1)}, {kind: eventClose, Partition: switched(2)}, {kind: eventCreate, Partition: switched(3)}},
		{{kind: eventAppend, Partition: switched(0), batches: []placedBatch{{h, headerSize}}}},
		{{kind: eventRegister, Partition: switched(0)}, {kind: eventSkip, Partition: switched(1), offset: 500}, {kind: eventDrop, Partition: switched(3)}},
		{{kind: eventPrune, Partition: switched(0), offset: 105}},
	} {
		e := &entry{position: position{2, int64(i + 1)}, published: int64(i), events: events, extended: extended}
		if extended {
			id := switched(0).ID
			set := []GroupOffset{{Partition: id, Gen: 1, Offset: 105, Epoch: 3, Metadata: "m", At: 1000}}
			e.offsets = offsetChanges{[]groupChange{{"g", set, nil}, {"gone", nil, []tiers.PartitionID{id}}}, 1}
		}
		if extended && events[0].kind == eventPrune {
			abort := marker{ProducerID: 9, Epoch: 2, CoordinatorEpoch: 7, offset: 110, timestamp: 2000}
			e.events = append(e.events, event{kind: eventMarker, Partition: switched(0), marker: abort})
		}
		if events[0].kind == eventAppend {
			e.object, e.size = objectID{1}, int64(len(f.data))
		}
		encoded = append(encoded, encode(magicEntry, e.layout))
		x.apply(e, time.Time{})
	}
	return f.data, encodeCommitLog(encoded), encode(magicCheckpoint, x.checkpoint().layout)
}

func TestGoldenFormats(t *testing.T) {
	object, commitLog, checkpoint := sample(false)
	checkGolden(t, "-1.0", map[string][]byte{"object": object, "commit-log": commitLog, "checkpoint": checkpoint})
	_, commitLog, checkpoint = sample(true)
	checkGolden(t, "-level-2", map[string][]byte{
		"commit-log": commitLog, "checkpoint": checkpoint,
		"fence": encodeFence(), "start": encode(magicStart, (&position{2, 4}).layout),
	})
}

func checkGolden(t *testing.T, version string, values map[string][]byte) {
	t.Helper()
	commitLog, checkpoint := values["commit-log"], values["checkpoint"]
	for name, got := range values {
		path := "testdata/" + name + version + ".golden"
		if os.Getenv("STRANDLINE_TEST_UPDATE") != "" {
			os.WriteFile(path, got, 0o644)
		}
		if want, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the stored format differs from %s (%v)", path, err)
		}
	}
	replayed := newIndex()
	entries, err := decodeCommitLog(commitLog)
	loaded, lerr := decodeCheckpoint(checkpoint)
	if err != nil || lerr != nil {
		t.Fatal(err, lerr)
	}
	for _, e := range entries {
		replayed.apply(e, time.Time{})
	}
	for _, x := range []*index{replayed, loaded} {
		if !bytes.Equal(encode(magicCheckpoint, x.checkpoint().layout), checkpoint) {
			t.Error("decoding changed the index")
		}
	}
}

// FuzzDecode gives arbitrary bodies a valid header. What decodes must apply and encode stably.
func FuzzDecode(f *testing.F) {
	var commitLog, checkpoint []byte
	for _, extended := range []bool{false, true} {
		_, commitLog, checkpoint = sample(extended)
		entries, _ := decodeCommitLog(commitLog)
		for _, e := range entries {
			f.Add(encode(magicEntry, e.layout)[headerSize:], extended)
		}
		f.Add(commitLog[headerSize:], extended)
		f.Add(checkpoint[headerSize:], extended)
	}
	f.Fuzz(func(t *testing.T, b []byte, extended bool) {
		wrap := func(magic string) []byte {
			return encode(magic, func(c *codec) { c.level(&extended); c.fixed(b) })
		}
		decodeCommitLog(b)
		decodeCommitLog(wrap(magicCommitLog))
		if x, err := decodeCheckpoint(wrap(magicCheckpoint)); err == nil {
			x.checkpoint()
		}
		e, err := decodeEntry(wrap(magicEntry))
		if err != nil {
			return
		}
		raw := encode(magicEntry, e.layout)
		if again, err := decodeEntry(raw); err != nil || !bytes.Equal(encode(magicEntry, again.layout), raw) {
			t.Fatal("the entry changed in a round trip:", err)
		}
		x, _ := decodeCheckpoint(checkpoint)
		x.apply(e, time.Time{})
	})
}
