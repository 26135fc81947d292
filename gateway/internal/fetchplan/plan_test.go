package fetchplan

import (
	"testing"

	"pgregory.net/rapid"
)

// The tests of gateway/kafka check the progress of whole sequences of fetches.
func TestGrants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bytes := func(name string) int { return rapid.SampledFrom([]int{0, 1, 30, 70, 100, 1000}).Draw(t, name) }
		flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
		f := Fetch{
			MinBytes: bytes("min"), MaxBytes: bytes("max"), Size: bytes("size"), MaxRemoteBytes: bytes("max remote"),
			Running: rapid.IntRange(0, 2).Draw(t, "running"), Late: rapid.IntRange(0, 2).Draw(t, "late"),
			Reserved: bytes("reserved"), FirstTaken: flag("taken"), Patient: flag("patient"), Wasted: flag("wasted"),
		}
		p := Partition{MaxBytes: bytes("own"), Backlog: true, Remote: flag("remote"), Oversized: flag("oversized")}
		g := Decide(f, p)
		readable := !p.Remote || f.MaxRemoteBytes > 0 && f.Running+f.Late < MaxRemote
		switch read := g.Action == Read; {
		case g.Bytes < 0 || g.Bytes > min(p.MaxBytes, max(f.MaxBytes-f.Size, 0)) || g.First && f.Size > 0:
			t.Fatalf("%+v exceeds a limit", g)
		case read && p.Remote && (!readable || g.Bytes > max(min(f.MaxBytes, f.MaxRemoteBytes)-f.Reserved, 0)):
			t.Fatalf("%+v exceeds a limit on remote reads", g)
		case readable && f.Size == 0 && !f.FirstTaken && (!read || !g.First || !g.Turn):
			t.Fatalf("%+v does not guarantee the first partition a batch", g)
		case !p.Remote && !f.Patient && (g.Action == Wait || f.Size == 0 && !g.First):
			t.Fatalf("%+v lets the bucket delay a local partition", g)
		}
	})
}

func TestLineForgetsPartitionsThatAreNoLongerFetched(t *testing.T) {
	var l Line[string]
	l.Join("revoked")
	for range 2 * maxAbsence {
		l.Begin()
		l.Join("waiting")
	}
	if l.Rank("revoked") != l.Rank("unknown") || l.Rank("waiting") != 2 {
		t.Errorf("%+v", l)
	}
}
