package e2e

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin"
	api "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestT2KcatLogsIn: librdkafka over TLS, with a certificate of its own and each mechanism.
// Older ones send their nonce twice, and need SaslHandshake from version 0.
func TestT2KcatLogsIn(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "kcat", "apt-get install kcat")
	const password = "correct horse"
	ours, c := certs.New(t), testenv.Config()
	l := &gateway.ListenerConfig{Listen: "127.0.0.1:0", SASL: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
	l.TLS.CertFile, l.TLS.KeyFile = ours.Issue("node")
	l.TLS.ClientCAFile, l.TLS.ClientCertificates = ours.File, "required"
	c.Kafka.Listeners = map[string]*gateway.ListenerConfig{"secured": l}
	n, err := testenv.Open(t, c, mem.New(), memory.New())
	if err != nil {
		t.Fatal(err)
	}
	u, err := users.NewUser("ana", password)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Admin().CreateUser(t.Context(), api.NewUser{Name: "ana", Password: admin.PasswordOf(u)}); err != nil {
		t.Fatal(err)
	}
	cert, key := ours.Issue("client")
	for _, m := range users.Mechanisms() {
		args := []string{
			"-b", n.KafkaAddrs()["secured"], "-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location=" + ours.File, "-X", "ssl.certificate.location=" + cert, "-X", "ssl.key.location=" + key,
			"-X", "sasl.mechanisms=" + string(m), "-X", "sasl.username=ana", "-X", "sasl.password=" + password, "-t", string(m),
		}
		kcat(t, []byte("hello\n"), append(args, "-P")...)
		if got := kcat(t, nil, append(args, "-C", "-e", "-q")...); strings.TrimSpace(got) != "hello" {
			t.Errorf("%s: %q", m, got)
		}
	}
}
