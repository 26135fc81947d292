package controltest

import "github.com/strandline-io/strandline/gateway/internal/format"

func testFormatLevel(b *bench) {
	mark, ok := b.Store.(format.Mark)
	if !ok {
		b.t.Skip("the store does not record a format level")
	}
	expect := func(want format.Level) {
		b.t.Helper()
		if got, err := mark.FormatLevel(b.ctx); err != nil || got != want {
			b.t.Fatalf("the format level is %d (%v), want %d", got, err, want)
		}
	}
	b.topic("t", 1)
	expect(format.Base)
	for _, to := range []format.Level{format.Newest, format.Newest, format.Base} {
		b.must(mark.RaiseFormatLevel(b.ctx, to))
		expect(format.Newest)
	}
	if b.e.Reopen != nil {
		b.Store = b.e.Reopen(b.t, b.Store)
		mark, _ = b.Store.(format.Mark)
		expect(format.Newest)
	}
}
