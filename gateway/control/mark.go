package control

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// ClaimKey is the key of the object that holds a bucket's claim or its Mark.
const ClaimKey = claimKey

// Mark takes the place of the claim in a bucket that no node may use: a backup, or the source of a move.
// It has an envelope flag that no earlier release accepts, and every start and rebuild reads the claim first.
// Because it is one object, a conditional write commits a backup's round or makes the backup live.
type Mark struct {
	Cluster string `json:"cluster"`
	PutID   string `json:"put_id"`
	// Claim is the claim object that the bucket would have if it were live. It is empty before the first round.
	Claim []byte `json:"claim,omitempty"`
	// MovedTo is where the cluster is now. It is empty for a backup.
	MovedTo string `json:"moved_to,omitempty"`
	// Backup is the state of a backup, which this package does not interpret.
	Backup json.RawMessage `json:"backup,omitempty"`
}

// ErrMarked is wrapped by the error for reading the claim of a bucket that has a Mark.
var ErrMarked = errors.New("the bucket is not live")

// Encode returns the content of the claim object.
func (m Mark) Encode() ([]byte, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode the bucket's mark: %w", err)
	}
	return kindClaim.wrap(body, flagMark)
}

// DecodeMark decodes a claim object. It returns nil for an ordinary claim.
func DecodeMark(raw []byte) (*Mark, error) {
	body, flags, err := kindClaim.unwrap(raw)
	if err != nil || flags&flagMark == 0 {
		return nil, err
	}
	m := new(Mark)
	if err := json.Unmarshal(body, m); err != nil {
		return nil, fmt.Errorf("decode the bucket's mark: %w", err)
	}
	return m, nil
}

// DecodeClaim decodes a claim object that is not a Mark.
func DecodeClaim(raw []byte) (ClaimRecord, error) { return decodeClaim(raw) }

// refusal is a fencing error, so that a node that is still running stops.
func (m Mark) refusal(b remote.Bucket) error {
	why := "it is a backup: check it with `strandline bucket check`, or make it live with `strandline recover`, " +
		"or with `strandline rebuild --promote`"
	if m.MovedTo != "" {
		why = "the cluster has moved to " + m.MovedTo + ": change the bucket setting"
	}
	err := tiers.E(tiers.Other, "use bucket", b.String(), "%w, because %s", ErrMarked, why)
	return tiers.Unlabeled(tiers.StaleFence, err)
}
