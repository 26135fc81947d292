package builtin

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// partition has eight closed segments of 100 bytes, the newest a day old, each a day
// older than the next, and an active one. The oldest two are only in the bucket, the
// newest closed one is not there yet.
func partition() *plugins.Pass {
	day := (24 * time.Hour).Milliseconds()
	p := &plugins.Pass{Now: 100 * day, Protected: plugins.Unprotected, TotalBytes: 900, LocalBytes: 700, RetentionMs: 7 * day, RetentionBytes: -1}
	for i := range int64(9) {
		s := plugins.Segment{Base: tiers.Offset(i), End: tiers.Offset(i + 1), Size: 100, MaxTimestamp: p.Now - (8-i)*day, Flags: plugins.Sealed | plugins.OnDisk}
		switch {
		case i < 2:
			s.Flags = plugins.Sealed | plugins.InBucket
		case i < 7:
			s.Flags |= plugins.InBucket
		case i == 8:
			s.Flags = plugins.Active | plugins.OnDisk
		}
		p.Segments = append(p.Segments, s)
	}
	return p
}

// letters writes decisions as one letter for each segment.
func letters(ds []plugins.Decision) string {
	var out strings.Builder
	for _, d := range ds {
		out.WriteByte(map[plugins.Action]byte{
			plugins.Keep: '.', plugins.Offload: 'o', plugins.DropLocal: 'd', plugins.Expire: 'e', plugins.PinLocal: 'p',
		}[d.Action])
	}
	return out.String()
}

// TestPolicies: topics rely on these rules by their names. One that has to decide
// otherwise gets another name.
func TestPolicies(t *testing.T) {
	for _, c := range []struct {
		name, settings, want string
		change               func(p *plugins.Pass)
	}{
		{"time-size", ``, "ee.....o.", nil},
		{"time-size", `{}`, ".......o.", func(p *plugins.Pass) { p.RetentionMs = -1 }},
		{"time-size", ``, "eeee...o.", func(p *plugins.Pass) { p.RetentionMs, p.RetentionBytes = -1, 500 }},
		{"time-size", ``, "eee....o.", func(p *plugins.Pass) { p.RetentionMs, p.RetentionBytes = -1, 501 }},
		{"time-size", ``, "eeeeeeee.", func(p *plugins.Pass) { p.RetentionMs = 0 }},
		{"time-size", ``, "e......o.", func(p *plugins.Pass) { p.Segments[1].MaxTimestamp = p.Now + 1 }},
		{"time-size", ``, "ee.......", func(p *plugins.Pass) { p.Segments[7].Flags |= plugins.Uploading }},
		{"local-first", ``, "ee.....o.", nil},
		{"local-first", `{"bytes":500}`, "eedd...o.", nil},
		{"local-first", `{"bytes":500}`, "eeddddd" + "o.", func(p *plugins.Pass) { p.Flags = plugins.PassPressure }},
		{"local-first", `{"bytes":0}`, "eeddo..o.", func(p *plugins.Pass) { p.Segments[4].Flags &^= plugins.InBucket }},
		{"keep-while-unread", ``, "eedddddo.", nil},
		{"keep-while-unread", ``, "eeddpppo.", func(p *plugins.Pass) { p.Protected = 4 }},
		{"tiered-age", ``, "..dddddo.", nil},
		{"tiered-age", `{"offload_ms":172800000,"drop_local_ms":345600000,"expire_ms":604800000}`, "eeddd....", nil},
		{"tiered-age", `{"drop_local_ms":0,"expire_ms":-1}`, "..dddddo.", nil},
	} {
		policy, err := New(c.name, []byte(c.settings))
		if err != nil {
			t.Errorf("%s %s: %v", c.name, c.settings, err)
			continue
		}
		p := partition()
		if c.change != nil {
			c.change(p)
		}
		ds, err := policy.Retain(p)
		if got := letters(ds); err != nil || got != c.want {
			t.Errorf("%s %s: %s, %v, want %s", c.name, c.settings, got, err, c.want)
		}
		if err := policy.Manifest.CheckDecisions(p, ds); err != nil {
			t.Error(err)
		}
	}
}

func TestEveryPolicyIsOne(t *testing.T) {
	for _, name := range Names() {
		p, err := New(name, nil)
		if err != nil || p.Manifest.Valid() != nil {
			t.Errorf("%s: %v, %v", name, err, p.Manifest.Valid())
		}
		if ds, err := p.Retain(&plugins.Pass{}); err != nil || len(ds) != 0 {
			t.Errorf("%s about nothing: %v, %v", name, ds, err)
		}
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, c := range [][2]string{
		{"unknown", ``},
		{"time-size", `{"days":3}`},
		{"time-size", `{} {}`},
		{"local-first", `{"bytes":-1}`},
		{"tiered-age", `{"offload_ms":"2d"}`},
		{"tiered-age", `{"offload_ms":5,"drop_local_ms":4}`},
		{"tiered-age", `{"drop_local_ms":5,"expire_ms":4}`},
	} {
		if _, err := New(c[0], []byte(c[1])); plugins.ClassOf(err) != plugins.Config {
			t.Errorf("%s %s: %v", c[0], c[1], err)
		}
	}
}
