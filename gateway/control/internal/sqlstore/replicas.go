package sqlstore

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// EditReplicas implements control.ClusterStore.EditReplicas for an adapter with a cluster table.
func EditReplicas(ctx context.Context, s *Store, ses control.Session, ids []tiers.TopicID, edit func([]byte, []control.Topic) error) (rev control.Rev, err error) {
	const op = "edit replicas"
	err = s.write(ctx, op, func(tx txn) error {
		if err := checkSession(tx, op, ses); err != nil {
			return err
		}
		topics, err := readSomeTopics(tx, ids)
		if err != nil {
			return err
		}
		var cluster []byte
		const newest = "SELECT body FROM cluster ORDER BY version DESC LIMIT 1" // skips the row's dead versions
		if _, err := tx.one(newest, nil, func(row Row) error { cluster = bytes.Clone(row.Bytes(0)); return nil }); err != nil {
			return err
		}
		rev, err = editReplicas(tx, topics, func(topics []control.Topic) error { return edit(cluster, topics) })
		return err
	})
	return rev, err
}

// editReplicas stores the changes that edit makes to topics, and returns the last revision.
func editReplicas(tx txn, topics []control.Topic, edit func([]control.Topic) error) (control.Rev, error) {
	rev, err := lastRev(tx)
	if err != nil {
		return 0, err
	}
	before := make(map[tiers.TopicID][]control.Partition, len(topics))
	for _, t := range topics {
		before[t.ID] = t.Partitions
	}
	err = control.EditReplicas(topics, edit, func(t control.Topic, changed []control.Partition) error {
		for _, p := range changed {
			err := savePartition(tx, t.ID, p)
			if err == nil && p.Gen > before[t.ID][p.Index].Gen {
				err = savePurge(tx, t.ID, p)
			}
			if err != nil {
				return err
			}
		}
		rev++ // counted here, so that the adapter can send all statements at once
		t.Rev = rev
		return errors.Join(setMeta(tx, keyRev, int64(rev)), storeRevision(tx, t))
	})
	return rev, err
}

var errRecordChanged = errors.New("the cluster record has changed")

// SkipEpochs implements control.EpochSkipper.
func SkipEpochs(
	ctx context.Context, s *Store, old control.ClusterRecord, body []byte, gap tiers.LeaderEpoch,
) (swapped bool, _ error) {
	unchanged := func(found bool, err error) error {
		if err == nil && !found {
			return errRecordChanged
		}
		return err
	}
	err := s.write(ctx, "skip leader epochs", func(tx txn) error {
		if err := unchanged(tx.exists("SELECT 1 FROM cluster WHERE version = $1", old.Version)); err != nil {
			return err
		}
		topics, err := readTopics(tx, nil)
		if err != nil {
			return err
		}
		next, err := nextEpoch(tx)
		if err != nil {
			return err
		}
		_, err = editReplicas(tx, topics, func(topics []control.Topic) error {
			return errors.Join(
				raiseEpoch(tx, control.SkipEpochs(topics, next, gap)),
				raiseMeta(tx, keySkipped, old.SkippedEpochs+int64(gap)), // the version shows that old is current
				tx.Exec(upsert("meta", "key", "key, value"), keySkippedAt, old.Now.UnixMicro()),
			)
		})
		if err != nil {
			return err
		}
		// This is last, because the other nodes cannot write the record until the commit.
		const swap = "UPDATE cluster SET version = version + 1, body = $1 WHERE version = $2 RETURNING version"
		return unchanged(tx.exists(swap, body, old.Version))
	})
	if errors.Is(err, errRecordChanged) {
		return false, nil
	}
	return err == nil, err
}

// maxTopicLookups is the number of topics above which one scan replaces the separate lookups.
const maxTopicLookups = 32

// readSomeTopics returns the listed topics that exist, or all topics if ids is nil.
func readSomeTopics(tx txn, ids []tiers.TopicID) (out []control.Topic, err error) {
	wanted := map[tiers.TopicID]bool{}
	for _, id := range ids {
		wanted[id] = true
	}
	if ids == nil || len(wanted) > maxTopicLookups {
		out, err = readTopics(tx, nil)
		return slices.DeleteFunc(out, func(t control.Topic) bool { return ids != nil && !wanted[t.ID] }), err
	}
	for id := range wanted {
		found, err := readTopics(tx, &id)
		if err != nil {
			return nil, err
		}
		out = append(out, found...)
	}
	return out, nil
}

// encodePlacement encodes the original and the target replicas, the flags and any eligible replicas.
func encodePlacement(p control.Placement) []byte {
	flags := flag(p.DiskLost) | flag(p.Rebuilt)<<1 | flag(len(p.Eligible) > 0)<<2
	b := append(appendNodes(appendNodes(nil, p.Original), p.Target), byte(flags))
	if len(p.Eligible) > 0 {
		b = appendNodes(b, p.Eligible)
	}
	return b
}

func (r *reader) placement() control.Placement {
	original, target, flags := r.nodes(), r.nodes(), r.uvarint(7)
	p := control.Placement{Original: original, Target: target, DiskLost: flags&1 != 0, Rebuilt: flags&2 != 0}
	if flags&4 != 0 {
		p.Eligible = r.nodes()
	}
	return p
}
