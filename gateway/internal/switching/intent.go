package switching

import (
	"context"
	"encoding/json"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

const (
	documentKind   = "switch" // the key is the topic's ID
	documentFormat = 1
)

// intent is a switch that has been requested and has not begun. docs/internals/format/control-plane.md describes it.
type intent struct {
	Format int `json:"format"`
	request
	Attempts  int    `json:"attempts"`            // that have failed
	Obstacle  string `json:"obstacle,omitempty"`  // the last attempt's error, unless its drain expired
	Beginning bool   `json:"beginning,omitempty"` // the controller is beginning the switch
}

// request is the part of an intent that the operator has chosen.
type request struct {
	Topic                tiers.TopicID `json:"topic"`
	RequestedMs          int64         `json:"requested_ms"`
	DrainMs              int64         `json:"drain_ms,omitempty"` // 0: transactions.switch_drain
	AllowOfflineReplicas bool          `json:"allow_offline_replicas,omitempty"`
	AbortTransactions    bool          `json:"abort_transactions,omitempty"`
}

// decode returns nil for an empty body.
func decode(body []byte) (*intent, error) {
	if len(body) == 0 {
		return nil, nil
	}
	const op = "read a stored switch request"
	in := new(intent)
	if err := json.Unmarshal(body, in); err != nil {
		return nil, tiers.E(tiers.StorageFailed, op, "", "%w", err)
	}
	if in.Format != documentFormat || in.DrainMs < 0 || in.DrainMs > maxDrain.Milliseconds() {
		return nil, tiers.E(tiers.StorageFailed, op, "", "format %d or drain_ms %d is invalid", in.Format, in.DrainMs)
	}
	return in, nil
}

func (s *Service) drainOf(r request) time.Duration {
	if r.DrainMs == 0 {
		return s.o.Drain
	}
	return time.Duration(r.DrainMs) * time.Millisecond
}

// read returns a topic's intent, or nil.
func (s *Service) read(ctx context.Context, topic tiers.TopicID) (*intent, error) {
	if !s.stores() {
		return nil, nil
	}
	d, err := s.o.Documents.Store.Document(ctx, documentKind, topic.Hex())
	if err != nil {
		return nil, err
	}
	return decode(d.Body)
}

// update replaces a topic's intent by the result of edit, which may run more than once. For both, nil
// means that there is none.
func (s *Service) update(ctx context.Context, topic tiers.TopicID, edit func(*intent) (*intent, error)) error {
	return s.o.Documents.Update(ctx, documentKind, topic.Hex(), func(body []byte) ([]byte, error) {
		in, err := decode(body)
		if err == nil {
			in, err = edit(in)
		}
		if err != nil || in == nil {
			return nil, err
		}
		return json.Marshal(in)
	})
}
