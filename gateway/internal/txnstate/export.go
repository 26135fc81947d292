package txnstate

// The rows in the file of `strandline control export`. That file is a snapshot, which has no field for
// them, so they travel as documents that the import removes again.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

const exportKind = "exported-transactions"

type exportedRow struct {
	ID  []byte          `json:"id"` // clients may send any bytes
	Row json.RawMessage `json:"row"`
}

// Export returns st with the rows added.
func Export(st control.State, rows []Row) (control.State, error) {
	if len(rows) == 0 {
		return st, nil
	}
	var all bytes.Buffer
	for _, r := range rows {
		body, err := json.Marshal(r)
		if err == nil {
			err = json.NewEncoder(&all).Encode(exportedRow{[]byte(r.ID), body})
		}
		if err != nil {
			return st, fmt.Errorf("export the transactional ID %q: %w", r.ID, err)
		}
	}
	st.Documents, st.DocumentVersion = slices.Clone(st.Documents), max(st.DocumentVersion, 1)
	for piece := range slices.Chunk(all.Bytes(), control.MaxDocumentBody) {
		key := fmt.Sprintf("%010d", len(st.Documents))
		st.Documents = append(st.Documents, control.Document{Kind: exportKind, Key: key, Version: 1, Body: piece})
	}
	return st, nil
}

// Import is the inverse of Export.
func Import(st control.State) (_ control.State, rows []Row, _ error) {
	var all bytes.Buffer
	st.Documents = slices.DeleteFunc(slices.Clone(st.Documents), func(d control.Document) bool {
		if d.Kind == exportKind {
			all.Write(d.Body)
		}
		return d.Kind == exportKind
	})
	for d := json.NewDecoder(&all); d.More(); {
		var e exportedRow
		if err := d.Decode(&e); err != nil || e.Row == nil {
			return st, nil, tiers.E(tiers.InvalidRequest, "", "", "transactional ID number %d is corrupt", len(rows)+1)
		}
		r, err := Decode(string(e.ID), e.Row)
		if err != nil {
			return st, nil, err
		}
		rows = append(rows, r)
	}
	return st, rows, nil
}
