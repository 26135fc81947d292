package workload

import "testing"

func TestLifeWithHoursOfUploadsBetweenSnapshots(t *testing.T) {
	l := Begin(t, 1)
	upload := func() error { return l.copyAll(t.Context()) }
	for _, step := range []func() error{l.produce, upload, l.wait, l.wait, l.produce, upload, l.loseDisk, l.finish} {
		l.steps = append(l.steps, "step")
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
}
