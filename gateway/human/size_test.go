package human

import "testing"

func TestFormatSizeRoundsToTheNextUnit(t *testing.T) {
	for n, want := range map[int64]string{1023: "1023 B", 1<<20 - 52: "1023.9 KiB", 1<<20 - 51: "1.0 MiB", 1<<30 - 1: "1.0 GiB"} {
		if got := FormatSize(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
}
