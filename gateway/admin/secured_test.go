package admin_test

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const tokenPrefix = "0123456789abcdef-" // followed by the scope

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// securedNode is a complete node with tokens, admin TLS and a probes listener.
type securedNode struct {
	*gateway.Node
	t      *testing.T
	config gateway.Config
	http   *http.Client
	log    string // file
}

func startSecured(t *testing.T, edit func(*gateway.Config)) *securedNode {
	t.Helper()
	return startSecuredOn(t, edit, func(l net.Listener) net.Listener { return l })
}

func startSecuredOn(t *testing.T, edit func(*gateway.Config), wrap func(net.Listener) net.Listener) *securedNode {
	t.Helper()
	dir := t.TempDir()
	file := func(name string, content []byte) string {
		check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		return filepath.Join(dir, name)
	}
	donor := httptest.NewTLSServer(nil) // supplies a certificate and a client that trusts it
	t.Cleanup(donor.Close)
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	check(t, err)
	c := testenv.Config()
	c.LogLevel, c.Admin.ProbesListen = "error", "127.0.0.1:0"
	c.Admin.CertFile = file("cert", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}))
	c.Admin.KeyFile = file("key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	c.Admin.TokenFile = file("tokens", fmt.Appendf(nil, "%[1]sread read\n%[1]sdata data\n%[1]sadmin admin ana\n", tokenPrefix))
	if edit != nil {
		edit(&c)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	check(t, err)
	loopback := func(ctx context.Context, _ string) (net.Listener, error) {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		return wrap(l), err
	}
	node, err := gateway.Start(t.Context(), c, gateway.Deps{FS: mem.New(), Log: gateway.NewLogger(c, log), Bind: loopback})
	check(t, err)
	t.Cleanup(func() { check(t, errors.Join(node.Stop(context.WithoutCancel(t.Context())), log.Close())) })
	return &securedNode{node, t, c, donor.Client(), log.Name()}
}

func (n *securedNode) logged() string {
	text, err := os.ReadFile(n.log)
	check(n.t, err)
	return string(text)
}

// send requests a path on the admin listener, or a complete URL.
func (n *securedNode) send(scope, method, url, body string) (status int, contentType string, content []byte) {
	n.t.Helper()
	if url[0] == '/' {
		url = "https://" + n.AdminAddr() + url
	}
	req, err := http.NewRequestWithContext(n.t.Context(), method, url, strings.NewReader(body))
	check(n.t, err)
	req.Header.Set("Content-Type", "application/json")
	if scope != "public" {
		req.Header.Set("Authorization", "Bearer "+tokenPrefix+scope)
	}
	resp, err := n.http.Do(req)
	check(n.t, err)
	defer resp.Body.Close()
	content, err = io.ReadAll(resp.Body)
	check(n.t, err)
	return resp.StatusCode, resp.Header.Get("Content-Type"), content
}

func newUser(t *testing.T, name string) client.NewUser {
	t.Helper()
	u, err := users.NewUser(name, "correct horse")
	check(t, err)
	return client.NewUser{Name: name, Password: admin.PasswordOf(u)}
}

func TestProbesListener(t *testing.T) {
	n := startSecured(t, nil)
	for path, want := range map[string]int{"/livez": 200, "/readyz": 200, "/startupz": 200, "/metrics": 200, "/v1/topics": 404, "/": 404} {
		for _, scope := range []string{"public", "admin"} {
			if got, _, _ := n.send(scope, http.MethodGet, "http://"+n.ProbesAddr()+path, ""); got != want {
				t.Errorf("%s with the %s scope: status %d, want %d", path, scope, got, want)
			}
		}
	}
}

func TestClientFromEnvironment(t *testing.T) {
	n := startSecured(t, nil)
	for _, test := range []struct{ ca, token, want string }{
		{n.config.Admin.CertFile, tokenPrefix + "read\r\n", "<nil>"},
		{n.config.Admin.CertFile, "wrong", "set STRANDLINE_TOKEN"},
		{n.config.Admin.CertFile, tokenPrefix + "read read", "the token alone"},
		{n.config.Admin.KeyFile, "", "no PEM certificate"},
	} {
		t.Setenv(client.CAFileVariable, test.ca)
		t.Setenv(client.TokenVariable, test.token)
		if _, err := client.FromEnvironment(n.AdminAddr()).Topics(t.Context()); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestUnsafeSettingsLogAWarning(t *testing.T) {
	for want, edit := range map[string]func(*gateway.Config){
		"exposed without authentication": func(c *gateway.Config) { c.Admin.TokenFile = "" },
		"exposed without TLS":            func(c *gateway.Config) { c.Admin.CertFile = "" },
		"not enforced":                   func(c *gateway.Config) { c.ACLs.SuperUsers = "User:root" },
		"no super users":                 func(c *gateway.Config) { c.ACLs.Enable = true },
	} {
		n := startSecured(t, func(c *gateway.Config) {
			c.LogLevel, c.Admin.Listen = "warn", "0.0.0.0:0" // startSecured binds loopback regardless
			edit(c)
		})
		if !strings.Contains(n.logged(), want) {
			t.Errorf("no warning %q in %s", want, n.logged())
		}
	}
}

func TestACLsSurviveARebuild(t *testing.T) {
	c := testenv.Config()
	c.Kafka.SASL, c.ACLs = "PLAIN", gateway.ACLConfig{Enable: true, SuperUsers: "User:other; User:root"}
	n, err := testenv.Open(t, c, mem.New(), memory.New())
	check(t, err)
	for _, name := range []string{"root", "ana"} {
		check(t, n.Admin().CreateUser(t.Context(), newUser(t, name)))
		n.CreateTopic(name, 1, nil)
	}
	connect := func(user string) *kgo.Client {
		cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.SASL(plain.Auth{User: user, Pass: "correct horse"}.AsMechanism()))
		check(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	created, err := kadm.NewClient(connect("root")).CreateACLs(t.Context(),
		kadm.NewACLs().Allow("User:ana").Topics("an").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpWrite))
	check(t, err)
	check(t, created[0].Err)
	n = n.Rebuild()
	for topic, want := range map[string]error{"ana": nil, "root": kerr.TopicAuthorizationFailed} {
		if err := connect("ana").ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr(); !errors.Is(err, want) {
			t.Errorf("produce to %s: %v, want %v", topic, err, want)
		}
	}
}
