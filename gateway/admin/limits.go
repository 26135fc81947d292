package admin

// GET and PATCH /v1/limits read and change the bucket rate limits. A change lasts until the node
// stops; the configured limits apply again at the next startup.

import (
	"net/http"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

func (s *Server) getLimits(w http.ResponseWriter, _ *http.Request) error {
	if s.o.Gate == nil {
		return noBucket()
	}
	return writeJSON(w, http.StatusOK, s.limits())
}

func (s *Server) limits() client.Limits {
	l := s.o.Gate.Limits()
	out := client.Limits{
		Upload: l.UploadBytes, Download: l.DownloadBytes, WriteRequests: l.WriteRequests, ReadRequests: l.ReadRequests,
		Lanes: []client.Lane{}, Jobs: []client.Jobs{},
	}
	for _, lane := range s.o.Gate.Lanes() {
		out.Lanes = append(out.Lanes, client.Lane{
			Name: lane.Name, Places: lane.Most, Window: lane.Window, InFlight: lane.InFlight, Waiting: lane.Waiting,
			SlowDowns: lane.SlowDowns, PauseSeconds: lane.Pause.Seconds(),
		})
	}
	if s.o.Pool != nil {
		for _, j := range s.o.Pool.Jobs() {
			out.Jobs = append(out.Jobs, client.Jobs(j))
		}
	}
	return out
}

// minByteRate is the lowest bandwidth limit. Below it, a segment would take days to transfer.
const minByteRate = 1 << 10

func (s *Server) patchLimits(w http.ResponseWriter, r *http.Request) error {
	if s.o.Gate == nil {
		return noBucket()
	}
	var in client.LimitChanges
	if err := readJSON(r, &in, false); err != nil {
		return err
	}
	l := s.o.Gate.Limits()
	for _, change := range []struct {
		name  string
		want  *int64
		field *int64
		least int64
	}{
		{"upload_bytes_per_second", in.Upload, &l.UploadBytes, minByteRate},
		{"download_bytes_per_second", in.Download, &l.DownloadBytes, minByteRate},
		{"write_requests_per_second", in.WriteRequests, &l.WriteRequests, 1},
		{"read_requests_per_second", in.ReadRequests, &l.ReadRequests, 1},
	} {
		if change.want == nil {
			continue
		}
		if *change.want != 0 && *change.want < change.least {
			return tiers.E(tiers.InvalidRequest, "change limits", change.name, "invalid limit %d: use 0 for no limit, or at least %d", *change.want, change.least)
		}
		*change.field = *change.want
	}
	s.o.Gate.SetLimits(l)
	s.o.Log.Info("bucket rate limits changed until the next restart", "upload_bytes_per_second", l.UploadBytes,
		"download_bytes_per_second", l.DownloadBytes, "write_requests_per_second", l.WriteRequests, "read_requests_per_second", l.ReadRequests)
	return writeJSON(w, http.StatusOK, s.limits())
}
