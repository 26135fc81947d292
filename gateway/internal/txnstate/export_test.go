package txnstate

import (
	"reflect"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
)

func TestExportKeepsRowsAndDocuments(t *testing.T) {
	rows := []Row{
		{ID: "\xff", State: Ongoing, Offsets: []Offset{{Metadata: make([]byte, control.MaxDocumentBody)}}},
		{ID: "b", State: CompleteCommit, Producer: Producer{7, 1}, Serial: 3},
	}
	acls := control.Document{Kind: "acls", Version: 2, Body: []byte("x")}
	before := control.State{Documents: []control.Document{acls}, DocumentVersion: 2}
	exported, err := Export(before, rows)
	if err != nil || len(exported.Documents) != 3 {
		t.Fatalf("the export has %d documents: %v", len(exported.Documents), err)
	}
	after, got, err := Import(exported)
	if err != nil || !reflect.DeepEqual(after, before) || !reflect.DeepEqual(got, rows) {
		t.Errorf("imported %d rows and %d documents that differ: %v", len(got), len(after.Documents), err)
	}
}

func FuzzImport(f *testing.F) {
	f.Add([]byte(`{"id":"YQ==","row":{"state":"Empty"}}`))
	f.Add([]byte(`{"id":"YQ=="}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		_, rows, _ := Import(control.State{Documents: []control.Document{{Kind: exportKind, Body: body}}})
		for _, r := range rows {
			if !r.State.Valid() {
				t.Errorf("imported the state %q", r.State)
			}
		}
	})
}
