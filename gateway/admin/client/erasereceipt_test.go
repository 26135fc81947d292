package client_test

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func FuzzParseEraseTarget(f *testing.F) {
	for _, text := range []string{"a", "a*", "a:key", `a*:field=b["c:d=e"]`, "a:header=x:y", ":key", "a:field=", "a:b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		target, err := client.ParseEraseTarget(text)
		if err != nil {
			return
		}
		if got := target.String(); got != text && got != text+":key" {
			t.Errorf("%q was read as %q", text, got)
		}
	})
}
