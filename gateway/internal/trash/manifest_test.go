package trash

import (
	"bytes"
	"os"
	"reflect"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

const goldenKey = "trash/07000000000000000000000000000000/0000000012/" +
	"0000000008-00000000000000000010-00000000000000000090-trim-1700000000000-86400000-500-true"

func example() Manifest {
	return Manifest{
		Range:   Range{tiers.PartitionID{Topic: tiers.TopicID{7}, Index: 12}, 8, 10, 90, Trimmed, 17e11, 864e5, 500, true},
		Pieces:  []Piece{{tiers.SegmentID{9}, 0, 3, 100, 10, 60, 1000, 16e11, true}},
		Commits: []Commit{{[]byte("g\xff"), 20, []byte("m")}},
	}
}

func TestManifestFormat(t *testing.T) {
	want := example()
	golden, err := os.ReadFile("testdata/manifest-1")
	if err != nil || !bytes.Equal(golden, want.encode()) || want.split()[0].Key() != goldenKey {
		t.Fatalf("%s: %x, %v", want.Key(), want.encode(), err)
	}
	r, ok := parseKey(goldenKey)
	if got, err := decodeManifest(r, golden); !ok || err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, %v", got, err)
	}
	for i := range golden {
		damaged := bytes.Clone(golden)
		damaged[i] ^= 1
		if _, err := decodeManifest(r, damaged); err == nil {
			t.Errorf("a change of byte %d is not detected", i)
		}
	}
}

func TestLongHistoryIsSplitWithoutGaps(t *testing.T) {
	m := example()
	m.From, m.To, m.Pieces = 0, 2*maxPieces+1, nil
	for o := range m.To {
		m.Pieces = append(m.Pieces, Piece{Base: o, SegmentEnd: o + 1, From: o, End: o + 1, Size: 1})
	}
	var at tiers.Offset
	for _, part := range m.split() {
		if part.From != at || part.Partial || part.Bytes > maxPieces || (part.To == m.To) != (len(part.Commits) > 0) {
			t.Fatalf("at offset %d: %+v", at, part.Range)
		}
		at = part.To
	}
	if at != m.To {
		t.Fatalf("the manifests end at %d", at)
	}
}

func FuzzManifest(f *testing.F) {
	m := example()
	f.Add(goldenKey, m.encode())
	f.Add("trash/", []byte(`{"format":1,"configs":{"strandline.import.source":"trash 1 x"}}`))
	f.Fuzz(func(t *testing.T, key string, raw []byte) {
		topic, _ := decodeTopic(raw)
		Sources(topic.Configs)
		r, ok := parseKey(key)
		m, err := decodeManifest(r, raw)
		if !ok || err != nil {
			return
		}
		if again, err := decodeManifest(r, m.encode()); err != nil || !bytes.Equal(again.encode(), m.encode()) {
			t.Fatalf("%+v became %+v: %v", m, again, err)
		}
	})
}
