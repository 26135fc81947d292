package simulation

// Finding the records of a loss story in disks and buckets. This follows docs/internals/format, and uses none of the
// product's readers.

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// survey returns what the bucket, the backup and the disks of some machines have of a partition.
func (s *lossStory) survey(p *lossPartition, machines []*machine) remains {
	r := remains{
		bucket: p.inBucket(s.bucket, false), withUnfinished: p.inBucket(s.bucket, true), backup: p.inBucket(s.target, false),
	}
	for _, m := range machines {
		r.disks = append(r.disks, p.onDisk(m))
		s.note("%s of %s: %s", m.name, p, r.disks[len(r.disks)-1])
	}
	s.note("the bucket of %s: %s; the backup: %s", p, r.bucket, r.backup)
	return r
}

func (h holding) String() string {
	var serials []int
	for e := range h.records {
		serials = append(serials, e.serial)
	}
	slices.Sort(serials)
	return fmt.Sprintf("records %v, epoch %d ends with %d", serials, h.epoch, h.last.age())
}

// find adds the records in some bytes to h, and returns the newest.
func (p *lossPartition) find(h *holding, content []byte) (last *entry) {
	for _, e := range p.entries {
		if bytes.Contains(content, []byte(e.value())) {
			h.records[e], last = true, e
		}
	}
	return last
}

// onDisk leaves out the files and directories that the node has evicted or set aside.
func (p *lossPartition) onDisk(m *machine) holding {
	h := holding{records: map[*entry]bool{}, epoch: -1}
	dir := fmt.Sprintf("%s-%d/h%d/", p.topicID, p.index, p.history())
	var epochs []string // each is followed by its start offset
	for _, name := range m.glob(dir + "leader-epoch-checkpoint") {
		content, _ := fsys.ReadFile(m.currentDisk(), name)
		if fields := strings.Fields(string(content)); len(fields) > 2 { // after the version and the count
			epochs, h.epoch = fields[2:], p.number(fields[len(fields)-2])
		}
	}
	for _, name := range m.glob(dir + "*.log") { // in the order of their base offsets
		content, _ := fsys.ReadFile(m.currentDisk(), name) // a running node may just have evicted it
		if last := p.find(&h, content); last != nil {
			h.last = last
		} else if len(h.records) == 0 {
			end, epoch := p.number(strings.TrimSuffix(path.Base(name), ".log")), -1
			for pair := range slices.Chunk(epochs, 2) {
				if p.number(pair[1]) < end && !p.w.single() {
					epoch = p.number(pair[0])
				}
			}
			h.last = p.endingAt(int64(end), epoch)
		}
	}
	for _, name := range m.glob("*.journal") { // after a power failure, only it may have the end of the log
		content, _ := fsys.ReadFile(m.currentDisk(), name) // a running node may just have deleted it
		for _, e := range p.entries {
			if e.age() > h.last.age() && bytes.Contains(content, []byte(e.value())) {
				h.records[e], h.last = true, e
			}
		}
	}
	return h
}

// inBucket counts a segment once it has both of its objects, or with unfinished once it has its records.
func (p *lossPartition) inBucket(b *memory.Bucket, unfinished bool) holding {
	h := holding{records: map[*entry]bool{}, epoch: -1}
	for _, key := range b.Keys("wal/data/") {
		content, _ := b.Bytes(key)
		p.find(&h, content)
	}
	for _, key := range b.Keys(fmt.Sprintf("topics/%s/%010d/%010d/", p.topicID, p.index, p.history())) {
		stem, hasRecords := strings.CutSuffix(key, ".log")
		if _, finished := b.Bytes(stem + ".meta"); !hasRecords || !finished && !unfinished {
			continue
		}
		content, _ := b.Bytes(key)
		last, uploadedIn := p.find(&h, content), p.number(strings.Split(path.Base(stem), "-")[1])
		if uploadedIn > h.epoch || uploadedIn == h.epoch && last.age() > h.last.age() {
			h.epoch, h.last = uploadedIn, last
		}
	}
	return h
}

func (p *lossPartition) number(digits string) int { return checked(strconv.Atoi(digits))(p.w) }
