package admin_test

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

func withoutTokens(c *gateway.Config) { c.Admin.TokenFile = "" }

func TestEveryKafkaNameWorks(t *testing.T) {
	n, ctx := startSecured(t, withoutTokens), t.Context()
	api := client.New("https://"+n.AdminAddr(), n.http)
	_, err := api.CreateTopic(ctx, client.NewTopic{Name: "orders"})
	check(t, err)
	for _, name := range []string{"a//b", "/", "a/", "/a", ".", "..", "a/../b", "-", "a b?c#d%2F+&", "größe", "x/reset"} {
		_, err := api.Reset(ctx, name, client.Reset{Topics: []string{"orders"}, To: new(client.Position(0)), Confirm: true})
		check(t, err)
		if g, err := api.Group(ctx, name); err != nil || g.ID != name || len(g.Offsets) != 1 {
			t.Errorf("group %q: %+v, %v", name, g, err)
		}
		check(t, api.DeleteGroup(ctx, name))

		producer, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.TransactionalID(name))
		check(t, err)
		check(t, producer.BeginTransaction())
		check(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
		if found, err := api.Transaction(ctx, name); err != nil || found.ID != name {
			t.Errorf("transaction %q: %+v, %v", name, found, err)
		}
		check(t, api.AbortTransaction(ctx, name))
		producer.Close()
	}
	if groups, err := api.Groups(ctx); err != nil || len(groups) > 0 {
		t.Errorf("groups that are left: %+v, %v", groups, err)
	}
	if found, err := api.Search(ctx, "orders", 0, client.Search{}); err != nil || len(found.Matches) > 0 || found.Bytes == 0 {
		t.Errorf("a search of aborted records: %+v, %v", found, err)
	}
}

// anywhere is a loopback listener that claims to be reachable from other machines.
type anywhere struct{ net.Listener }

func (a anywhere) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4zero, Port: a.Listener.Addr().(*net.TCPAddr).Port}
}

func TestOtherSitesCannotMakeChangesWithoutTokens(t *testing.T) {
	n := startSecuredOn(t, withoutTokens, func(l net.Listener) net.Listener { return anywhere{l} })
	_, port, _ := net.SplitHostPort(n.AdminAddr())
	for _, c := range []struct {
		method, host, origin, site string
		want                       int
	}{
		{"POST", "10.0.0.5", "https://other.example", "cross-site", 403},
		{"POST", "10.0.0.5", "https://other.example", "", 403},
		{"POST", "rebound.example", "https://rebound.example", "same-origin", 403},
		{"POST", "10.0.0.5", "https://10.0.0.5", "same-origin", 200},
		{"POST", "node.example", "", "", 200}, // not a browser
		{"GET", "node.example", "https://node.example", "same-origin", 200},
	} {
		body := strings.NewReader(`{"name": "orders", "check_only": true}`)
		req, err := http.NewRequestWithContext(t.Context(), c.method, "https://127.0.0.1:"+port+"/v1/topics", body)
		check(t, err)
		req.Host = c.host
		for name, value := range map[string]string{"Content-Type": "application/json", "Origin": c.origin, "Sec-Fetch-Site": c.site} {
			if value != "" {
				req.Header.Set(name, value)
			}
		}
		resp, err := n.http.Do(req)
		check(t, err)
		if resp.Body.Close(); resp.StatusCode != c.want {
			t.Errorf("%+v: status %d", c, resp.StatusCode)
		}
	}
}

func TestProduceWarnsOfAnImplicitTombstone(t *testing.T) {
	n := startSecured(t, nil)
	n.send("admin", http.MethodPost, "/v1/topics", `{"name": "orders"}`)
	for record, want := range map[string]bool{`{"key": "k"}`: true, `{"key": "k", "value": null}`: false, `{"value": ""}`: false} {
		status, _, body := n.send("data", http.MethodPost, "/v1/topics/orders/produce", `{"records": [`+record+`]}`)
		if status != http.StatusOK || strings.Contains(string(body), "record 0 has no value") != want {
			t.Errorf("%s: status %d: %s", record, status, body)
		}
	}
}
