package cluster

import (
	"errors"
	"syscall"
	"testing"
	"time"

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

func TestDiskRemembersTheStartsOnceItHasSpace(t *testing.T) {
	m := &Member{o: Options{Log: hclog.NewNullLogger(), Lease: time.Millisecond}, life: t.Context()}
	m.state.Store(&State{Claim: Claim{Generation: 1, History: "1:aaaaaaaa:0:0 starts:1"}})
	results := []error{syscall.ENOSPC, syscall.ENOSPC, nil}
	m.rememberMarks(Disk{SetClaim: func(*compare.Claim) (err error) {
		err, results = results[0], results[1:]
		return err
	}})
	m.tasks.Wait()
	if len(results) > 0 {
		t.Errorf("the node gave up %d writes early", len(results))
	}
}
