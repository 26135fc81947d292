package restore

import (
	"errors"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestTrimCountsOnlyTheOffsetsThatItLoses(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	s.write("t")
	target := s.backUp()
	s.write("t")
	s.evict("t")
	s.write("t")
	s.stopConsolidated("t")
	if report := s.keep(target); len(report.Partitions[0].Gaps) != 1 { // [2,6)
		t.Fatal(text(report))
	}
	must(t, s.Admin().AlterConfigs(t.Context(), "t", map[string]*string{"strandline.undo.ms": new("3600000")}))
	trim := func(to client.Position) (client.TrashGap, error) {
		preview, err := s.Admin().Trim(t.Context(), "t", 0, client.Trim{To: &to, DryRun: true})
		must(t, err)
		_, err = s.Admin().Trim(t.Context(), "t", 0, client.Trim{To: &to, Confirm: true, AcceptGap: &client.TrashGap{}})
		return preview.TrashGap, err
	}
	if gap, err := trim(3); err != nil || gap != (client.TrashGap{}) {
		t.Fatalf("a trim into an earlier loss has the gap %+v: %v", gap, err)
	}

	pause := map[string]*string{"remote.log.copy.disable": new("true"), "local.retention.ms": new("-2")}
	must(t, s.Admin().AlterConfigs(t.Context(), "t", pause))
	s.write("t")
	gap, err := trim(client.Latest)
	p, refused := errors.AsType[*client.Problem](err)
	if !refused || gap.Start != 8 || gap.End != 10 || p.TrashGap.Start != 8 || p.TrashGap.End != 10 {
		t.Errorf("the preview has the gap %+v, and the trim returned %v; want [8,10) in both", gap, err)
	}
}
