package admin

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/gateway/internal/search"
	"github.com/strandline-io/strandline/tiers"
)

// Bounds of one step of a search.
const (
	defaultMatches, maxMatches         = 20, 1000
	defaultSearchBytes, maxSearchBytes = 16 << 20, 256 << 20
	defaultPreview                     = 16 << 10
	searchTimeout                      = time.Minute
	// searchMemory stands for the batches that a step reads and decompresses.
	searchMemory = 4 << 20
)

func (s *Server) searchPartition(w http.ResponseWriter, r *http.Request) error {
	o, _, err := s.owner(r)
	if err != nil {
		return err
	}
	var in client.Search
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	step, err := searchOf(in)
	if err != nil {
		return err
	}
	history := int32(o.Identity().Gen)
	if in.HistoryGen != 0 && in.HistoryGen != history {
		return tiers.E(tiers.HistoryChanged, "search", o.Identity().Name.String(), "the partition was purged: start again")
	}
	if err := s.awaitQuotas(w, r, quota.BucketRead); err != nil {
		return err
	}
	step.MaxBytes = min(step.MaxBytes, int64(s.o.Quotas.ReadSize(quotaClient(r), quota.BucketRead)))
	ctx, cancel := context.WithTimeout(r.Context(), searchTimeout)
	defer cancel()
	if step.Inspector, err = s.inspector(ctx, r.PathValue("topic"), in.Where); err != nil {
		return err
	}
	done, err := s.reserve(ctx, searchMemory+int64(step.Count*step.Preview))
	if err != nil {
		return err
	}
	defer done()
	res, err := search.Step(ctx, o, step)
	if err != nil {
		return err
	}
	s.o.Quotas.Charge(quotaClient(r), quota.BucketRead, float64(res.BucketBytes))
	out := client.Searched{
		Matches: []client.Match{}, From: int64(res.From), To: int64(res.To), HistoryGen: history,
		Reached: res.Reached, Bytes: res.Bytes, BucketBytes: res.BucketBytes, Unexamined: res.Unexamined,
	}
	for _, m := range res.Matches {
		out.Matches = append(out.Matches, client.Match{
			Record: recordOf(m.Record, in.Base64), Truncated: m.Truncated,
			KeyBytes: m.KeyBytes, ValueBytes: m.ValueBytes, HeaderCount: m.HeaderCount,
			Decoded: m.Decoded, DecodedBytes: m.DecodedBytes,
		})
	}
	return writeJSON(w, http.StatusOK, out)
}

// searchOf validates a request and fills in its defaults.
func searchOf(in client.Search) (search.Request, error) {
	out := search.Request{
		Key: in.KeyBase64, Text: in.Text, Header: in.Header, Since: (*int64)(in.Since), Until: (*int64)(in.Until),
		From: tiers.Offset(in.From), To: tiers.Offset(*cmp.Or(in.To, new(int64(math.MaxInt64)))),
		OldestFirst: in.OldestFirst, Count: cmp.Or(in.Count, defaultMatches),
		MaxBytes: cmp.Or(in.MaxBytes, defaultSearchBytes), Preview: cmp.Or(in.PreviewBytes, defaultPreview),
		Decode: in.Decode,
	}
	invalid := func(format string, args ...any) (search.Request, error) {
		return out, tiers.E(tiers.InvalidRequest, "search", "", format, args...)
	}
	switch {
	case in.Key != nil && in.KeyBase64 != nil:
		return invalid("give the key as text or in base64, not both")
	case out.From < 0 || out.To < 0:
		return invalid("from and to must not be negative")
	case in.Since != nil && in.Until != nil && *in.Until <= *in.Since:
		return invalid("the time range is empty: until must be later than since")
	case out.Count < 1 || out.Count > maxMatches:
		return invalid("count is %d; it must be between 1 and %d", out.Count, maxMatches)
	case out.MaxBytes < 1 || out.MaxBytes > maxSearchBytes:
		return invalid("max_bytes is %d; it must be between 1 and %d", out.MaxBytes, maxSearchBytes)
	case out.Preview < 1 || out.Preview > maxPollBytes/out.Count:
		return invalid("preview_bytes is %d; with this count it must be between 1 and %d", out.Preview, maxPollBytes/out.Count)
	case in.Key != nil:
		out.Key = []byte(*in.Key)
	}
	return out, nil
}
