package eviction

import "slices"

const (
	filesPerSegment  = 4 // the records, two indexes and a producer snapshot
	maxInodeHeadroom = 50_000
)

// inodeHeadroom returns the number of inodes to keep free in a capacity.
func inodeHeadroom(capacity int64) int64 { return min(capacity/2, maxInodeHeadroom) }

func (d Disk) ampleInodes() bool { return d.Inodes == 0 || d.SpareInodes >= inodeHeadroom(d.Inodes) }

// freeInodes adds the evictions that a lack of inodes requires. It rolls nothing, because that takes more.
func (d *Decision) freeInodes(disk Disk, uploaded, uploading []candidate) {
	leaving := int64(len(uploaded) + len(uploading))
	h := max(1, inodeHeadroom(disk.SpareInodes+filesPerSegment*leaving))
	if disk.ampleInodes() || disk.SpareInodes >= h {
		return
	}
	d.Inodes = leaving > 0 && disk.SpareInodes < h/2
	d.Relief = d.Relief || d.Inodes
	need := int((h+h/4-disk.SpareInodes)/filesPerSegment) + 1
	slices.SortStableFunc(uploaded, oldest)
	all := slices.Concat(uploaded, uploading)
	for i, c := range all[:min(need, len(all))] {
		step := d.Steps[c.log]
		if i < len(uploaded) {
			step.EvictEnd = max(step.EvictEnd, c.End)
		} else { // only a step lets a follower notice an upload
			step.UploadEnd = max(step.UploadEnd, c.End)
		}
		d.Steps[c.log] = step
	}
}
