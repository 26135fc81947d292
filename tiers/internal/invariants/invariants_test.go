package invariants

import "testing"

func TestOwnTestsAssert(t *testing.T) {
	if !Enabled() {
		t.Error("the assertions are off")
	}
}
