package backup

import (
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func sampleFacts() *rebuild.SegmentFacts {
	return &rebuild.SegmentFacts{
		Topic: "orders", Transactional: true, Lineage: tiers.Lineage{{Epoch: 1}, {Epoch: 4, Start: 12}},
		Segment: tiers.RemoteSegment{
			ID: tiers.SegmentID{1}, Partition: tiers.PartitionID{Topic: tiers.TopicID{2}, Index: 3}, Gen: 2, Base: 10, End: 20,
			Epochs: tiers.Lineage{{Epoch: 1, Start: 10}, {Epoch: 4, Start: 12}}, State: tiers.CopyFinished, MaxTimestamp: -1,
			Size: 900, MetaSize: 300, CRC32C: 0xfedcba98, HasAborted: true, Generation: 6, CopierEpoch: 5, Copier: 7,
			CreatedAt: time.UnixMilli(1_800_000_000_000).UTC(),
		},
	}
}

func golden(t testing.TB, name string, encode func() ([]byte, error)) []byte {
	t.Helper()
	if *update {
		raw, _ := encode()
		os.WriteFile("testdata/"+name, raw, 0o600)
	}
	raw, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func sampleList() list {
	f := sampleFacts()
	return list{
		{Key: "policies/versions/a/1", Size: 5, CRC: 6, Version: "etag", Staged: stagedPrefix + "A", Corrupt: true},
		{Key: remote.MetaKey(f.Segment), Size: 300, CRC: 1, Spare: true, Facts: encodeFacts(f)},
	}
}

func goldenList(t testing.TB) []byte {
	t.Helper()
	return golden(t, "list-1", func() ([]byte, error) { return encodeList(sampleList(), []string{"e1"}) })
}

func sampleState() state {
	return state{
		Format: 1, ID: "B", Writer: "W", LeaseMs: 30000, List: listPrefix + "L", Source: "dir:/bucket",
		At: time.Unix(1_800_000_000, 0).UTC(), Position: rebuild.Position{Revision: 1, Snapshots: 2, Commits: 3},
	}
}

func goldenMark(t testing.TB) []byte {
	t.Helper()
	return golden(t, "mark-1", func() ([]byte, error) {
		body, _ := json.Marshal(sampleState())
		return control.Mark{Cluster: "c", PutID: "P", Backup: body}.Encode()
	})
}

func TestStoredFormatsStayReadable(t *testing.T) {
	raw := goldenList(t)
	l, erasures, err := decodeList(raw)
	if err != nil || !reflect.DeepEqual(l, sampleList()) || !slices.Equal(erasures, []string{"e1"}) {
		t.Fatalf("got %+v, %q, %v", l, erasures, err)
	}
	if got := l[1].facts(); !reflect.DeepEqual(got, sampleFacts()) {
		t.Errorf("got %+v", got)
	}
	for n := range raw {
		if _, _, err := decodeList(raw[:n]); err == nil {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}
	if h, err := decodeHead(goldenMark(t)); err != nil || !h.isBackup() || !reflect.DeepEqual(h.state, sampleState()) {
		t.Errorf("got %+v, %v", h, err)
	}
}

func FuzzStoredFormats(f *testing.F) {
	f.Add(goldenList(f))
	f.Add(goldenMark(f))
	f.Add(sampleList()[1].Facts)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if h, err := decodeHead(raw); err == nil && h.marked && h.state.Format != stateFormat {
			t.Error("an unknown format was accepted")
		}
		l, _, _ := decodeList(raw)
		for _, e := range append(l, &entry{Key: sampleList()[1].Key, Facts: raw}) {
			if facts := e.facts(); facts != nil {
				e.Facts = encodeFacts(facts)
				if !reflect.DeepEqual(e.facts(), facts) {
					t.Errorf("%+v does not survive its encoding", facts)
				}
			}
		}
	})
}
