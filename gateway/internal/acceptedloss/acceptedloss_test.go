package acceptedloss

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

const storedLosses = `{"format":1,"losses":[{"topic":"01000000000000000000000000000000",` +
	`"partition":2,"gen":3,"from":40,"end":50,"leader_epoch":6,"accepted_in":7}]}`

func TestLossesKeepTheirStoredForm(t *testing.T) {
	want := []Loss{{Topic: tiers.TopicID{1}, Partition: 2, Gen: 3, From: 40, End: 50, Epoch: 6, Accepted: 7}}
	if got, err := Decode([]byte(storedLosses)); err != nil || !slices.Equal(got.Losses, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got, err := json.Marshal(Document{Format: format, Losses: want}); err != nil || string(got) != storedLosses {
		t.Errorf("encoded %s, %v", got, err)
	}
	for _, body := range []string{`{"format":2}`, `{}`, `{"format":1,"losses":[`} {
		if _, err := Decode([]byte(body)); err == nil {
			t.Errorf("%s passes for a document without losses", body)
		}
	}
}

func TestOldestResumptionsMakeRoom(t *testing.T) {
	full, err := json.Marshal(Document{Format: format, Resumptions: make([]Continuation, maxResumptions)})
	if err != nil {
		t.Fatal(err)
	}
	added := Continuation{ID: "new", Epoch: 1}
	body, err := Continue(full, nil, []Continuation{added})
	if err != nil {
		t.Fatal(err)
	}
	d, err := Decode(body)
	if kept := d.Resumptions; err != nil || len(kept) != maxResumptions || kept[len(kept)-1] != added {
		t.Errorf("got %d entries, %v", len(kept), err)
	}
}
