package main

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	wait "github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func TestRemovalPastAnOpenTransactionWarnsAndTakesConsent(t *testing.T) {
	t.Parallel()
	for _, removal := range []string{"topic trim t --to latest", "topic purge t"} {
		t.Run(removal, func(t *testing.T) {
			t.Parallel()
			s := newShell(t)
			s.fillUndoably("t", "", "a=1")
			node, err := client.New(s.admin, nil).Cluster(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			cl, _ := kgo.NewClient(kgo.SeedBrokers(node.Kafka...), kgo.TransactionalID("x"),
				kgo.TransactionTimeout(10*time.Minute))
			t.Cleanup(cl.Close)
			err = errors.Join(cl.BeginTransaction(), cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
			if err != nil {
				t.Fatal(err)
			}
			s.expect(0, removal, "t/0 could not be fully restored", "a transaction is open", "--accept-loss")
			s.expect(0, removal+" --yes --accept-loss")
			s.expect(1, "topic restore t --as c", "lacks offsets 1 to 1")
		})
	}
}

func TestRemovalNamesWhatTheTrashMayLack(t *testing.T) {
	t.Parallel()
	for _, removal := range []string{"topic trim orders/0 --to latest", "topic purge orders/0"} {
		t.Run(removal, func(t *testing.T) {
			t.Parallel()
			disk := mem.New()
			s := newShellWith(t, func(_ *gateway.Config, d *gateway.Deps) { d.FS = disk })
			if _, errs, code := s.run(strings.Fields(removal)...); code != 0 || errs != "" {
				t.Errorf("the dry run on a healthy node has the code %d and printed %s", code, errs)
			}
			const gap = "the trash may lack offsets [2,4) of orders/0"
			disk.SetCapacity(1)
			s.expect(0, removal, gap, "disk is full")
			disk.SetCapacity(0)
			wait.Success(t, "the pause of uploads", func() error {
				pause := map[string]*string{"remote.log.copy.disable": new("true"), "local.retention.ms": new("-2")}
				return client.New(s.admin, nil).AlterConfigs(t.Context(), "orders", pause)
			})
			s.expect(0, removal+" --yes", gap, "uploads are paused", "cannot be restored")
		})
	}
}

func TestTrimNamesAGapThatArisesAfterItsPreview(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	node := client.New(s.admin, nil)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.admin})
	var pauseUploads sync.Once
	proxy.ModifyResponse = func(resp *http.Response) (err error) {
		if strings.HasSuffix(resp.Request.URL.Path, "/trim") {
			pauseUploads.Do(func() {
				pause := map[string]*string{"remote.log.copy.disable": new("true"), "local.retention.ms": new("-2")}
				err = node.AlterConfigs(t.Context(), "orders", pause)
			})
		}
		return err
	}
	server := httptest.NewServer(proxy)
	defer server.Close()
	s.admin = server.Listener.Addr().String()
	s.expect(0, "topic trim orders/0 --to latest --yes", "the trash may lack offsets [2,4) of orders/0", "deleted the")
}

func TestDeletionPreviewNamesTheLeadersGaps(t *testing.T) {
	t.Parallel()
	disk := mem.New()
	s := newShellWith(t, func(_ *gateway.Config, d *gateway.Deps) { d.FS = disk })
	const preview = "topic delete orders --dry-run"
	if _, errs, code := s.run(strings.Fields(preview)...); code != 0 || strings.Contains(errs, "warning") {
		t.Errorf("the dry run on a healthy node has the code %d and printed %s", code, errs)
	}
	disk.SetCapacity(1)
	defer disk.SetCapacity(0)
	s.expect(0, preview, "the trash may lack offsets [2,4) of orders/0", "the leader's disk")
}

func TestTrimWithoutAnAnswerHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		problem client.Problem // zero: the connection breaks
		unknown bool
	}{
		"no answer":             {client.Problem{}, true},
		"failure of a release":  {client.Problem{Status: http.StatusServiceUnavailable}, true},
		"refusal of a release":  {client.Problem{Status: http.StatusForbidden}, false},
		"known to be unchanged": {client.Problem{Status: http.StatusBadGateway, Outcome: client.OutcomeUnchanged}, false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var in client.Trim
			_ = json.NewDecoder(r.Body).Decode(&in)
			switch {
			case !in.Confirm:
				_ = json.NewEncoder(w).Encode(client.Trimmed{Offset: 1, Offsets: 1})
			case c.problem.Status == 0:
				panic(http.ErrAbortHandler)
			default:
				w.WriteHeader(c.problem.Status)
				_ = json.NewEncoder(w).Encode(c.problem)
			}
		}))
		s := &shell{t: t, admin: server.Listener.Addr().String()}
		_, errs, code := s.run("topic", "trim", "t/0", "--to", "1", "--yes")
		server.Close()
		if code != 1 || strings.Contains(errs, "the outcome is unknown") != c.unknown {
			t.Errorf("%s: code %d: %s", name, code, errs)
		}
	}
}

func TestTrimRepeatsARefusedRequest(t *testing.T) {
	t.Parallel()
	const unknown = "the outcome is unknown"
	earlier := client.Problem{Status: http.StatusBadRequest, Detail: `read body: json: unknown field "accept_gap"`}
	unchanged := client.Problem{Status: http.StatusConflict, Outcome: client.OutcomeUnchanged}
	uncertain := client.Problem{
		Status: http.StatusConflict, Outcome: client.OutcomeUnknown, TrashGap: client.TrashGap{End: 1},
	}
	for name, c := range map[string]struct {
		flag     string
		problems []client.Problem // of the first attempts
		sent     []bool           // whether each attempt has accept_gap
		code     int
		want     string
	}{
		"earlier leader":          {"", []client.Problem{earlier}, []bool{true, false}, 0, trashUnknownText},
		"accepted loss":           {"--accept-loss", nil, []bool{false}, 0, ""},
		"freed space":             {"--free-space", nil, []bool{false}, 0, ""},
		"unknown, then unchanged": {"", []client.Problem{uncertain, unchanged}, []bool{true, true}, 1, unknown},
		"unknown, then done":      {"", []client.Problem{uncertain}, []bool{true, true}, 0, "deleted the records"},
	} {
		t.Run(name, func(t *testing.T) {
			var sent []bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				var in client.Trim
				_ = json.NewDecoder(r.Body).Decode(&in)
				var answer any = client.Trimmed{Offset: 1, Offsets: 1}
				if in.Confirm {
					answer = client.Trimmed{LogStart: 1, Offset: 1, Done: true}
					if i := len(sent); i < len(c.problems) {
						answer = c.problems[i]
						w.WriteHeader(c.problems[i].Status)
					}
					sent = append(sent, in.AcceptGap != nil)
				}
				_ = json.NewEncoder(w).Encode(answer)
			}))
			defer server.Close()
			s := &shell{t: t, admin: server.Listener.Addr().String()}
			s.expect(c.code, "topic trim t/0 --to 1 --yes "+c.flag, c.want)
			server.Close() // waits for the handlers
			if !slices.Equal(sent, c.sent) {
				t.Errorf("the attempts had accept_gap: %v, want %v", sent, c.sent)
			}
		})
	}
}
