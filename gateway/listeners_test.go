package gateway

import (
	"crypto/tls"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestListenersFromFileAndEnvironment: each listener has its keys, whichever source names it. The
// default listener is then opened only if it is set explicitly.
func TestListenersFromFileAndEnvironment(t *testing.T) {
	file := writeConfig(t, 0o600, `
kafka:
  listeners:
    inside: {listen: "127.0.0.1:9093"}
    public:
      listen: 192.0.2.1:9094
      sasl: SCRAM-SHA-512, scram-sha-256
      tls: {cert_file: /c.pem, key_file: /k.pem}
`)
	env := []string{"STRANDLINE_KAFKA_LISTENERS_THIRD_LISTEN=127.0.0.1:9095", "STRANDLINE_KAFKA_LISTENERS_PUBLIC_TLS_KEY_FILE=/other.pem"}
	l := load(t, Sources{File: file, Environ: env})
	var got []string
	for _, o := range l.Kafka.Opened() {
		got = append(got, o.Name+" "+o.Listen)
	}
	if want := "[inside 127.0.0.1:9093 public 192.0.2.1:9094 third 127.0.0.1:9095]"; fmt.Sprint(got) != want {
		t.Errorf("opened are %v, want %s", got, want)
	}
	if e := entry(t, l, "kafka.listeners.public.tls.key_file"); e.Value != "/other.pem" || !strings.HasPrefix(e.Source, "env ") {
		t.Errorf("%+v", e)
	}
	if m, err := l.Kafka.Listeners["public"].mechanisms(); err != nil || fmt.Sprint(m) != "[SCRAM-SHA-512 SCRAM-SHA-256]" {
		t.Errorf("mechanisms %v, %v", m, err)
	}
	l = load(t, Sources{File: file, Flags: map[string]string{"kafka-listen": "127.0.0.1:9092", "data-dir": "/data"}})
	if o := l.Kafka.Opened(); len(o) != 3 || o[0].Name != mainListener {
		t.Errorf("opened are %+v", o)
	}
	if err := l.Validate(); err != nil {
		t.Error(err)
	}
	if listens, _, protocols := l.Kafka.kafkaListeners(); !strings.Contains(listens, "main://127.0.0.1:9092,inside://") || !strings.Contains(protocols, "public:SASL_SSL") {
		t.Errorf("as Kafka writes it: %s, %s", listens, protocols)
	}
	for text, want := range map[string]string{
		"kafka: {listeners: {Public: {listen: x}}}":     "lower-case letters",
		"kafka: {listeners: {main: {listen: x}}}":       "not be main",
		"kafka: {listeners: {a: {listn: x}}}":           `did you mean "kafka.listeners.a.listen"?`,
		"kafka: {listeners: [a]}":                       "unknown key",
		"kafka: {listeners: {a: 127.0.0.1:9092}}":       "must contain `key: value` pairs",
		"kafka: {listeners: {a: {tls: {cert: x}}}}":     `unknown key "kafka.listeners.a.tls.cert"`,
		"kafka: {listeners: {a: {allow_plaintext: 2}}}": "neither true nor false",
	} {
		if _, err := Load(Sources{File: writeConfig(t, 0o600, text)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestListenersThatExposeTheNode are rejected, each with its remedies.
func TestListenersThatExposeTheNode(t *testing.T) {
	secured := func(l *ListenerConfig) { l.TLS.CertFile, l.TLS.KeyFile = "/c.pem", "/k.pem" }
	for name, c := range map[string]struct {
		change func(l *ListenerConfig)
		want   string // "": it is accepted
	}{
		"nothing":                 {func(*ListenerConfig) {}, "without encryption or authentication"},
		"in the clear, but known": {func(l *ListenerConfig) { l.SASL = "SCRAM-SHA-256" }, "without encryption"},
		"in the clear, allowed":   {func(l *ListenerConfig) { l.SASL, l.AllowPlaintext = "SCRAM-SHA-256", true }, ""},
		"passwords in the clear":  {func(l *ListenerConfig) { l.SASL, l.AllowPlaintext = "PLAIN", true }, "passwords would cross the network"},
		"PLAIN over TLS":          {func(l *ListenerConfig) { secured(l); l.SASL = "PLAIN" }, ""},
		"encrypted, open to all":  {secured, "without authentication"},
		"the same, allowed":       {func(l *ListenerConfig) { secured(l); l.AllowAnonymous = true }, ""},
		"client certificates": {func(l *ListenerConfig) {
			secured(l)
			l.TLS.ClientCAFile, l.TLS.ClientCertificates = "/ca.pem", "required"
		}, ""},
		"optional ones": {func(l *ListenerConfig) {
			secured(l)
			l.TLS.ClientCAFile, l.TLS.ClientCertificates = "/ca.pem", "optional"
		}, "without authentication"},
		"client certificates without a CA": {func(l *ListenerConfig) { secured(l); l.TLS.ClientCertificates = "required" }, "client_ca_file"},
		"an unused client CA file":         {func(l *ListenerConfig) { secured(l); l.SASL, l.TLS.ClientCAFile = "PLAIN", "/ca.pem" }, "is unused"},
		"no key":                           {func(l *ListenerConfig) { l.TLS.CertFile, l.SASL = "/c.pem", "PLAIN" }, "both cert_file and key_file"},
		"a relative path":                  {func(l *ListenerConfig) { l.TLS.CertFile, l.TLS.KeyFile, l.SASL = "c.pem", "/k.pem", "PLAIN" }, "is a relative path"},
		"an unknown mechanism":             {func(l *ListenerConfig) { secured(l); l.SASL = "PLAIN,GSSAPI" }, "choose from"},
		"on loopback":                      {func(l *ListenerConfig) { l.Listen, l.SASL = "127.0.0.1:0", "PLAIN" }, ""},
	} {
		l := valid(t)
		named := namedListener()
		named.Listen = "192.0.2.1:9094"
		c.change(named)
		l.Kafka.Listeners = map[string]*ListenerConfig{"public": named}
		err := l.Validate()
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "kafka.listeners.public.")) {
			t.Errorf("%s: %v, want ...%s...", name, err, c.want)
		}
	}
	l := valid(t)
	l.Kafka.Listen = ""
	if err := l.Validate(); err == nil || !strings.Contains(err.Error(), "clients could not connect") {
		t.Errorf("no listener: %v", err)
	}
	same := namedListener()
	same.Listen = "127.0.0.1:9092"
	l.Kafka.Listen, l.Kafka.Listeners = same.Listen, map[string]*ListenerConfig{"a": same}
	if err := l.Validate(); err == nil || !strings.Contains(err.Error(), "kafka.listeners.a.listen 127.0.0.1:9092 and kafka.listen") {
		t.Errorf("one port twice: %v", err)
	}
}

// TestUsersOutliveTheDisk uses a node with an open loopback listener and one with TLS and SASL. A
// created user can connect after a restart and after a rebuild, and a deleted user cannot.
func TestUsersOutliveTheDisk(t *testing.T) {
	const password = "correct horse"
	c, b, disk := testConfig(t), memory.New(), mem.New()
	c.DataDir = "/data"
	public := namedListener()
	public.Listen, public.SASL = "127.0.0.1:0", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
	ours := certs.New(t)
	public.TLS.CertFile, public.TLS.KeyFile = ours.Issue("node")
	c.Kafka.Listeners = map[string]*ListenerConfig{"public": public}
	ping := func(n *Node, m sasl.Mechanism) error {
		cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddrs()["public"]), kgo.DialTLSConfig(&tls.Config{RootCAs: ours.Pool}), kgo.SASL(m), kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		return cl.Ping(t.Context())
	}
	check := func(when string, n *Node) {
		t.Helper()
		for _, m := range []sasl.Mechanism{plain.Auth{User: "ana", Pass: password}.AsMechanism(), scram.Auth{User: "ana", Pass: password}.AsSha512Mechanism()} {
			if err := ping(n, m); err != nil {
				t.Errorf("%s: ana with %s: %v", when, m.Name(), err)
			}
		}
		if err := ping(n, scram.Auth{User: "eve", Pass: password}.AsSha256Mechanism()); err == nil || !strings.Contains(err.Error(), "SASL_AUTHENTICATION_FAILED") {
			t.Errorf("%s: eve, who was deleted: %v", when, err)
		}
	}
	n, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	if err != nil {
		t.Fatal(err)
	}
	a := adminClient(t, n)
	for _, name := range []string{"ana", "eve"} {
		u, err := users.NewUser(name, password)
		if err != nil {
			t.Fatal(err)
		}
		if err := a.CreateUser(t.Context(), client.NewUser{Name: name, Password: admin.PasswordOf(u)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.DeleteUser(t.Context(), "eve"); err != nil {
		t.Fatal(err)
	}
	check("at first", n)
	if got, err := a.Cluster(t.Context()); err != nil || len(got.Kafka) != 2 || got.Kafka[1] != n.KafkaAddrs()["public"] {
		t.Errorf("cluster: %+v, %v", got, err)
	}
	crashed := b.Clone() // what the bucket has if the machine is lost now
	stopNode(t, n)
	again, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	if err != nil {
		t.Fatal(err)
	}
	check("after a restart", again)
	stopNode(t, again)
	c.DataDir = "/rebuilt"
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: crashed}); err != nil {
		t.Fatal(err)
	}
	check("after a rebuild", startNode(t, c, Deps{FS: disk, Bucket: crashed}))
}

// TestConnectionsLeaveFilesForTheDisk: of a process that may open few, clients do not take all.
func TestConnectionsLeaveFilesForTheDisk(t *testing.T) {
	for files, want := range map[uint64]int{0: 1, 256: 128, 20_000: 10_000, math.MaxUint64: math.MaxInt32} {
		if got := connectionsFor(files); got != want {
			t.Errorf("%d connections of %d files, want %d", got, files, want)
		}
	}
}
