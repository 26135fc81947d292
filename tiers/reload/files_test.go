package reload

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRejectedContentsAreReportedOnceAndTriedAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	var rejection error
	f, err := Load(func(texts [][]byte, _ *string) (*string, error) { return new(string(texts[0])), rejection }, path)
	if err != nil {
		t.Fatal(err)
	}
	write("new")
	early := errors.New("not valid yet")
	for i, step := range []struct {
		rejection, reported error
		changed             bool
		value               string
	}{{early, early, true, "old"}, {early, nil, false, "old"}, {nil, nil, true, "new"}, {nil, nil, false, "new"}} {
		rejection = step.rejection
		if got := *f.Fresh(); got != step.value || !errors.Is(f.Err(), rejection) {
			t.Errorf("step %d: %q, %v", i, got, f.Err())
		}
		if changed, err := f.Reload(); changed != step.changed || !errors.Is(err, step.reported) {
			t.Errorf("step %d: changed=%t, %v", i, changed, err)
		}
	}
}
