// Package fetchplan decides how a fetch divides its bytes and its wait among partitions. It does no
// I/O and reads no clock.
//
// Local reads finish at once and remote reads take time, so serving partitions as they become ready
// would starve the remote ones. Serving them strictly in order would let a slow bucket stop the local
// ones. A fetch therefore visits its partitions in the order of a Line, and applies these rules:
//
//   - The first partition with records gets a batch even if it exceeds every limit (KIP-74).
//   - Remote reads keep their bytes, and that right, for a short time: the fetch is patient. After
//     that, local partitions may use both.
//   - A remote read that outlasts its fetch is late. It continues into the cache, and its partition
//     keeps its place in the line but delays nobody.
//
// Each response thus serves the readable partition that has waited longest, so each of n readable
// partitions progresses within n responses.
package fetchplan

// MaxRemote is how many partitions one consumer reads from the bucket at once.
const MaxRemote = 4

// Fetch is the state of a fetch when a partition has its turn.
type Fetch struct {
	MinBytes, MaxBytes int // of the response; MaxBytes includes the consumer's quota and speed
	Size               int // bytes in the response
	MaxRemoteBytes     int // 0 while the quota for the bucket is exhausted
	RemoteSize         int // bytes that were read from the bucket

	Running  int // remote reads of this fetch
	Late     int // remote reads of earlier fetches that are still running
	Reserved int // bytes for the running reads, and for the earlier partitions that Wait

	Withheld   bool // the consumer's quota is exhausted
	FirstTaken bool // a running read was granted First
	Patient    bool // local partitions still yield to running reads
	Closing    bool // the response is due, so no remote read may start
	Wasted     bool // a remote read found a batch that exceeded its grant
}

// Partition is the state of a partition that has no running read in this fetch.
type Partition struct {
	MaxBytes  int  // the rest of its own limit
	Backlog   bool // it has unread records
	Remote    bool // the next of them is in the bucket
	Late      bool // an earlier fetch is still reading it
	Oversized bool // its next batch exceeded an earlier grant
}

// Action is what a fetch does about a partition now. It asks again after each event.
type Action int8

// The actions.
const (
	Skip Action = iota // the response has no room for the partition
	Wait               // reserve its bytes, and wait for a remote read
	Read
)

// Grant is the result of Decide.
type Grant struct {
	Action Action
	Bytes  int
	First  bool // the first batch may exceed Bytes, and displaces other partitions if it must
	Turn   bool // the grant is large enough to count as the partition's turn
}

// Decide returns a partition's part of a fetch.
func Decide(f Fetch, p Partition) Grant {
	switch {
	case f.Withheld && !p.Remote:
		return Grant{Action: Read} // only to detect errors
	case f.Withheld:
		return Grant{}
	case p.Remote:
		return remote(f, p)
	}
	return local(f, p)
}

func local(f Fetch, p Partition) Grant {
	left := max(f.MaxBytes-f.Size, 0)
	bytes := min(p.MaxBytes, left)
	yields := f.Patient && f.Running > 0
	first := f.Size == 0 && (!yields || !f.FirstTaken)
	switch {
	case first:
	case p.Oversized:
		return Grant{}
	case yields && p.Backlog && left-f.Reserved < bytes:
		return Grant{Action: Wait, Bytes: bytes}
	}
	return Grant{Action: Read, Bytes: bytes, First: first, Turn: first || bytes >= min(p.MaxBytes, f.MaxBytes)/2}
}

// remote avoids small grants. A read downloads whole chunks, and their unused rest may have left the cache
// by the partition's next turn.
func remote(f Fetch, p Partition) Grant {
	left := max(min(f.MaxBytes-f.Size, f.MaxRemoteBytes-f.RemoteSize), 0)
	bytes := min(p.MaxBytes, max(left-f.Reserved, 0))
	first := f.Size == 0 && !f.FirstTaken
	share := max(min(p.MaxBytes, f.MaxBytes, f.MaxRemoteBytes)/2, 1)
	least := share
	if f.Size < f.MinBytes && f.Running == 0 {
		least = 1
	}
	switch {
	case f.MaxRemoteBytes == 0 || f.Closing || p.Late:
		return Grant{}
	case !first && (p.Oversized || f.Wasted || min(p.MaxBytes, left) < least):
		return Grant{}
	case f.Running+f.Late >= MaxRemote || !first && bytes < least:
		return Grant{Action: Wait, Bytes: min(p.MaxBytes, left)}
	}
	return Grant{Action: Read, Bytes: bytes, First: first, Turn: first || bytes >= share}
}
