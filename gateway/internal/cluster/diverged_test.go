package cluster

import (
	"errors"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/internal/compare"
)

func TestFullDiskStartsUnlessItMustRecordARebuild(t *testing.T) {
	const plain, rebuilt = "1:aaaaaaaa:0:0 2:bbbbbbbb:0:0", "1:aaaaaaaa:0:0 rebuilt:5 2:bbbbbbbb:0:0"
	m := &Member{o: Options{Log: hclog.NewNullLogger()}}
	m.state.Store(&State{})
	for _, c := range []struct {
		disk, bucket string
		want         error
	}{{"", plain, nil}, {rebuilt, rebuilt + " 3:cccccccc:0:0", nil}, {"1:aaaaaaaa:0:0", rebuilt, syscall.ENOSPC}} {
		disk := Disk{Claim: compare.ParseClaim(c.disk), SetClaim: func(*compare.Claim) error { return syscall.ENOSPC }}
		if err := m.recordClaim(disk, compare.ParseClaim(c.bucket)); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestDiskRemembersNoMarksOfAnOlderDatabase(t *testing.T) {
	const holder = "1:aaaaaaaa:0:0 "
	m := &Member{}
	m.state.Store(&State{Claim: Claim{Generation: 1, History: holder + "starts:1,2"}})
	m.rememberMarks(Disk{})
	for marks, want := range map[string]bool{"starts:1,2,3": true, "starts:1": false, "": false} {
		m.state.Store(&State{Claim: Claim{Generation: 1, History: holder + marks}})
		if got := m.SeenClaim(); (got != nil) != want {
			t.Errorf("%q: got %v", marks, got)
		}
	}
}
