package control

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"
	"unicode/utf8"

	"github.com/strandline-io/strandline/tiers"
)

// encodeState returns the JSON document of st as the text before and after the segments.
func encodeState(st State) (front, back []byte, err error) {
	var d snapshotDoc
	d.Cluster, d.Rev, d.Snapshots, d.Secret = st.Cluster, st.Rev, st.Snapshots, st.Secret
	d.NextProducer, d.NextEpoch = st.NextProducer, st.NextEpoch
	for _, t := range st.Topics {
		d.Topics = append(d.Topics, topicDocOf(t))
	}
	for _, o := range st.Offsets {
		d.Offsets = append(d.Offsets, offsetDoc{
			o.Group, o.Partition.Topic, o.Partition.Index, o.Gen, o.Offset, o.Epoch, o.Metadata, o.At.UnixMilli(), noText(o.Group), noText(o.Metadata),
		})
	}
	// Members are omitted: they must rejoin after a rebuild.
	for _, g := range st.Groups {
		d.Groups = append(d.Groups, groupDoc{g.ID, g.Generation, g.ProtocolType, g.Since.UnixMilli(), noText(g.ID), noText(g.ProtocolType)})
	}
	for _, u := range st.Users {
		d.Users = append(d.Users, userDoc{u.Name, keysDoc(u.SHA256), keysDoc(u.SHA512), u.CreatedAt.UnixMilli(), u.ChangedAt.UnixMilli()})
	}
	d.DocumentVersion = st.DocumentVersion
	for _, doc := range st.Documents {
		d.Documents = append(d.Documents, documentDoc(doc))
	}
	if front, err = json.Marshal(d.outlineDoc); err == nil {
		back, err = json.Marshal(d.detailsDoc)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("encode metadata snapshot: %w", err)
	}
	return append(front[:len(front)-1], `,"segments":[`...), append([]byte("],"), back[1:]...), nil
}

// state returns the document's content, which has no segments.
func (d *snapshotDoc) state() State {
	st := State{Cluster: d.Cluster, Rev: d.Rev, NextProducer: d.NextProducer, NextEpoch: d.NextEpoch, Snapshots: d.Snapshots, Secret: d.Secret}
	for _, t := range d.Topics {
		st.Topics = append(st.Topics, t.topic())
	}
	for _, o := range d.Offsets {
		st.Offsets = append(st.Offsets, OffsetCommit{
			Group: textOr(o.GroupBytes, o.Group), Partition: tiers.PartitionID{Topic: o.Topic, Index: o.Index}, Gen: o.Gen, Offset: o.Offset,
			Epoch: o.Epoch, Metadata: textOr(o.MetadataBytes, o.Metadata), At: time.UnixMilli(o.At).UTC(),
		})
	}
	for _, g := range d.Groups {
		st.Groups = append(st.Groups, Group{
			ID: textOr(g.GroupBytes, g.ID), Generation: g.Generation, ProtocolType: textOr(g.TypeBytes, g.ProtocolType), Since: time.UnixMilli(g.Since).UTC(),
		})
	}
	for _, u := range d.Users {
		st.Users = append(st.Users, User{
			Name: u.Name, SHA256: Keys(u.SHA256), SHA512: Keys(u.SHA512), CreatedAt: time.UnixMilli(u.CreatedAt).UTC(), ChangedAt: time.UnixMilli(u.ChangedAt).UTC(),
		})
	}
	st.DocumentVersion = d.DocumentVersion
	for _, doc := range d.Documents {
		st.Documents = append(st.Documents, Document(doc))
	}
	return st
}

// The types below define the format in the bucket. Fields may be added, but existing ones must keep
// their names and meaning.

type changeDoc struct {
	Rev     Rev         `json:"rev"`
	Deleted bool        `json:"deleted,omitempty"`
	Topic   *topicDoc   `json:"topic,omitempty"`
	Raised  []raisedDoc `json:"log_starts,omitempty"` // instead of a topic
}

type raisedDoc struct {
	Topic    tiers.TopicID    `json:"topic"`
	Index    int32            `json:"partition"`
	Gen      tiers.HistoryGen `json:"gen"`
	LogStart tiers.Offset     `json:"log_start"`
}

// headDoc is the head of a snapshot that has parts.
type headDoc struct {
	ID         string   `json:"id"`          // unique to one attempt to write the snapshot
	Parts      []uint32 `json:"parts"`       // CRC-32C of each part's object
	StateParts int      `json:"state_parts"` // the first parts hold the JSON document, and the rest hold segments
	Segments   int      `json:"segments"`
}

// snapshotDoc is a snapshot without the field "segments", which is stored between the two halves.
type snapshotDoc struct {
	outlineDoc
	detailsDoc
}

type outlineDoc struct {
	Cluster      string            `json:"cluster"`
	Rev          Rev               `json:"rev"`
	NextProducer int64             `json:"next_producer"`
	NextEpoch    tiers.LeaderEpoch `json:"next_epoch,omitempty"`
	Snapshots    int64             `json:"snapshots,omitempty"`
	Topics       []topicDoc        `json:"topics"`
}

type detailsDoc struct {
	Offsets []offsetDoc `json:"offsets"`
	Groups  []groupDoc  `json:"groups,omitempty"`
	Users   []userDoc   `json:"users,omitempty"`
	Secret  []byte      `json:"secret,omitempty"`

	Documents       []documentDoc `json:"documents,omitempty"`
	DocumentVersion int64         `json:"document_version,omitempty"`
}

type topicDoc struct {
	ID         tiers.TopicID     `json:"id"`
	Name       string            `json:"name"`
	Configs    map[string]string `json:"configs"`
	Partitions []partitionDoc    `json:"partitions"`
	Rev        Rev               `json:"rev"`
	CreatedAt  int64             `json:"created_at_ms"`
}

type partitionDoc struct {
	Gen       tiers.HistoryGen  `json:"gen"`
	Leader    tiers.NodeID      `json:"leader"`
	Epoch     tiers.LeaderEpoch `json:"epoch"`
	First     tiers.LeaderEpoch `json:"first_epoch,omitempty"`
	LogStart  tiers.Offset      `json:"log_start"`
	Replicas  []tiers.NodeID    `json:"replicas,omitempty"`
	InSync    []tiers.NodeID    `json:"in_sync,omitempty"`
	Seal      *sealDoc          `json:"seal,omitempty"`
	Placement Placement         `json:"placement,omitzero"`
}

type segmentDoc struct {
	ID           tiers.SegmentID    `json:"id"`
	Topic        tiers.TopicID      `json:"topic"`
	Index        int32              `json:"partition"`
	Gen          tiers.HistoryGen   `json:"gen"`
	Base         tiers.Offset       `json:"base"`
	End          tiers.Offset       `json:"end"`
	Epochs       [][2]int64         `json:"epochs"` // epoch, start
	State        tiers.SegmentState `json:"state"`
	MaxTimestamp int64              `json:"max_timestamp_ms"`
	Size         int64              `json:"size"`
	MetaSize     int64              `json:"meta_size"`
	CRC32C       uint32             `json:"crc32c"`
	HasAborted   bool               `json:"has_aborted,omitempty"`
	Generation   int64              `json:"generation,omitempty"`
	CopierEpoch  tiers.LeaderEpoch  `json:"copier_epoch"`
	Copier       tiers.NodeID       `json:"copier"`
	CreatedAt    int64              `json:"created_at_ms"`
}

type offsetDoc struct {
	Group    string            `json:"group"`
	Topic    tiers.TopicID     `json:"topic"`
	Index    int32             `json:"partition"`
	Gen      tiers.HistoryGen  `json:"gen"`
	Offset   tiers.Offset      `json:"offset"`
	Epoch    tiers.LeaderEpoch `json:"epoch"`
	Metadata string            `json:"metadata,omitempty"`
	At       int64             `json:"at_ms"`

	GroupBytes    []byte `json:"group_bytes,omitempty"`
	MetadataBytes []byte `json:"metadata_bytes,omitempty"`
}

type groupDoc struct {
	ID           string `json:"group"`
	Generation   int32  `json:"generation"`
	ProtocolType string `json:"protocol_type"`
	Since        int64  `json:"since_ms"`

	GroupBytes []byte `json:"group_bytes,omitempty"`
	TypeBytes  []byte `json:"protocol_type_bytes,omitempty"`
}

// noText returns s if it is not valid UTF-8. Clients may send any bytes, and JSON would replace
// them and merge distinct group ids.
func noText(s string) []byte {
	if utf8.ValidString(s) {
		return nil
	}
	return []byte(s)
}

func textOr(b []byte, text string) string {
	if len(b) > 0 {
		return string(b)
	}
	return text
}

type userDoc struct {
	Name      string  `json:"user"`
	SHA256    keysDoc `json:"sha256"`
	SHA512    keysDoc `json:"sha512"`
	CreatedAt int64   `json:"created_at_ms"`
	ChangedAt int64   `json:"changed_at_ms"`
}

type keysDoc struct {
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	Stored     []byte `json:"stored_key"`
	Server     []byte `json:"server_key"`
}

func topicDocOf(t Topic) topicDoc {
	d := topicDoc{ID: t.ID, Name: t.Name, Configs: t.Configs, Rev: t.Rev, CreatedAt: t.CreatedAt.UnixMilli(), Partitions: []partitionDoc{}}
	for _, p := range t.Partitions {
		d.Partitions = append(d.Partitions, partitionDoc{p.Gen, p.Leader, p.Epoch, p.FirstEpoch, p.LogStart, p.Replicas, p.InSync, sealDocOf(p.Seal), p.Placement})
	}
	return d
}

func (d topicDoc) topic() Topic {
	t := Topic{ID: d.ID, Name: d.Name, Configs: map[string]string{}, Rev: d.Rev, CreatedAt: time.UnixMilli(d.CreatedAt).UTC()}
	maps.Copy(t.Configs, d.Configs)
	for i, p := range d.Partitions {
		t.Partitions = append(t.Partitions, Partition{
			Index: int32(i), Gen: p.Gen, Leader: p.Leader, Epoch: p.Epoch, FirstEpoch: p.First, LogStart: p.LogStart, Replicas: p.Replicas, InSync: p.InSync,
			Seal: p.Seal.state(), Placement: p.Placement,
		})
	}
	return t
}

func segmentDocOf(s tiers.RemoteSegment) segmentDoc {
	d := segmentDoc{
		ID: s.ID, Topic: s.Partition.Topic, Index: s.Partition.Index, Gen: s.Gen, Base: s.Base, End: s.End, State: s.State,
		MaxTimestamp: s.MaxTimestamp, Size: s.Size, MetaSize: s.MetaSize, CRC32C: s.CRC32C, HasAborted: s.HasAborted,
		Generation: s.Generation, CopierEpoch: s.CopierEpoch, Copier: s.Copier, CreatedAt: s.CreatedAt.UnixMilli(),
	}
	for _, e := range s.Epochs {
		d.Epochs = append(d.Epochs, [2]int64{int64(e.Epoch), int64(e.Start)})
	}
	return d
}

func (d segmentDoc) segment() tiers.RemoteSegment {
	s := tiers.RemoteSegment{
		ID: d.ID, Partition: tiers.PartitionID{Topic: d.Topic, Index: d.Index}, Gen: d.Gen, Base: d.Base, End: d.End, State: d.State,
		MaxTimestamp: d.MaxTimestamp, Size: d.Size, MetaSize: d.MetaSize, CRC32C: d.CRC32C, HasAborted: d.HasAborted,
		Generation: d.Generation, CopierEpoch: d.CopierEpoch, Copier: d.Copier, CreatedAt: time.UnixMilli(d.CreatedAt).UTC(),
	}
	for _, e := range d.Epochs {
		s.Epochs = append(s.Epochs, tiers.EpochStart{Epoch: tiers.LeaderEpoch(e[0]), Start: tiers.Offset(e[1])})
	}
	return s
}
