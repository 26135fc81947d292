package wal

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// objectID is a UUID of version 7, which begins with its creation time. Deleted objects therefore
// sort before those in use, and a listing can skip them. Release 0.2.0 wrote random UUIDs.
type objectID [16]byte

func newObjectID(now time.Time) (id objectID) {
	binary.BigEndian.PutUint64(id[:], uint64(now.UnixMilli())<<16)
	_, _ = rand.Read(id[6:]) // never fails
	id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80
	return id
}

func (id objectID) ordered() bool { return id[6]>>4 == 7 }

func (id objectID) key() string { return dataPrefix + hex.EncodeToString(id[:]) }

// listData lists WAL objects. It ignores keys that this package did not write.
func listData(ctx context.Context, b remote.Bucket, o remote.ListOptions) (map[objectID]remote.Object, error) {
	listed := map[objectID]remote.Object{}
	for o, err := range b.List(ctx, o) {
		if err != nil {
			return nil, unavailable(err)
		}
		var id objectID
		raw, _ := hex.DecodeString(strings.TrimPrefix(o.Key, dataPrefix))
		if copy(id[:], raw); id.key() == o.Key {
			listed[id] = o
		}
	}
	return listed, nil
}

// recentData selects the keys from the oldest object in use up to the present.
func (x *index) recentData(now time.Time) remote.ListOptions {
	if x.seq == 0 {
		return remote.ListOptions{Prefix: dataPrefix}
	}
	keys := []string{newObjectID(now.Add(-time.Hour)).key(), newObjectID(now.Add(time.Hour)).key()}
	for id, o := range x.objects {
		if o.refs > 0 && id.ordered() {
			keys = append(keys, id.key())
		}
	}
	first, last, common := slices.Min(keys), slices.Max(keys), 0
	for first[common] == last[common] {
		common++
	}
	return remote.ListOptions{Prefix: first[:common], StartAfter: first[:len(first)-1]}
}
