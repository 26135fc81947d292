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
	_, err := client.New("https://127.0.0.1:"+port, n.http).CreateTopic(t.Context(), client.NewTopic{Name: "read"})
	check(t, err)
	create := [2]string{"", `{"name": "orders", "check_only": true}`}
	poll := [2]string{"/read/partitions/0/poll", `{"group": "g"}`}
	commit := [2]string{poll[0], `{"group": "g", "auto_commit": true}`}
	for _, c := range []struct {
		method, host, origin, site string
		request                    [2]string // the path below /v1/topics, and the body
		want                       int
	}{
		{"POST", "10.0.0.5", "https://other.example", "cross-site", create, 403},
		{"POST", "10.0.0.5", "https://other.example", "", create, 403},
		{"POST", "rebound.example", "https://rebound.example", "same-origin", create, 403},
		{"POST", "rebound.example", "https://rebound.example", "same-origin", commit, 403},
		{"POST", "node.example", "https://node.example", "same-origin", poll, 200},
		{"POST", "10.0.0.5", "https://10.0.0.5", "same-origin", create, 200},
		{"POST", "node.example", "", "", create, 200}, // not a browser
		{"POST", "node.example", "", "", commit, 200},
		{"GET", "node.example", "https://node.example", "same-origin", create, 200},
	} {
		url, body := "https://127.0.0.1:"+port+"/v1/topics"+c.request[0], strings.NewReader(c.request[1])
		req, err := http.NewRequestWithContext(t.Context(), c.method, url, body)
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
