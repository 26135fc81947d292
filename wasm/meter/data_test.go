package meter

import "testing"

func TestOnlyDisjointNeighborsAreJoined(t *testing.T) {
	at := func(address int64, content string) string {
		return string(appendBytes(append(appendS64([]byte{0, opI32Const}, address), opEnd), content))
	}
	neighbors := "\x03" + at(1, "a") + at(4, "bc")
	if got := string(joinData([]byte(neighbors + at(900, "d")))); got != "\x02"+at(1, "a\x00\x00bc")+at(900, "d") {
		t.Errorf("got %q", got)
	}
	if got := string(joinData([]byte(neighbors + at(2, "d")))); got != "\x01"+at(1, "ad\x00bc") {
		t.Errorf("with a last segment between the others: got %q", got)
	}
	for name, last := range map[string]string{"overlapping": at(5, "d"), "negative": at(-1, "d"), "passive": "\x01\x01d"} {
		if got := string(joinData([]byte(neighbors + last))); got != neighbors+last {
			t.Errorf("with a last segment that is %s: got %q", name, got)
		}
	}
}
