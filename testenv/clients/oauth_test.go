package clients

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/issuer"
)

// Each client produces ten records a second, for as long as three tokens last.
const tokenLife, oauthRecords = 10 * time.Second, 300

// TestOAuthClients checks that clients renew their tokens on open connections, also when the key changes.
func TestOAuthClients(t *testing.T) {
	if os.Getenv("STRANDLINE_TEST_COMPAT") == "" {
		t.Skip("clients take half a minute to use up several tokens; to run them: make compat")
	}
	path := binary.Build(t)
	for name, produce := range map[string]func(*node, *issuer.Issuer){
		"java": javaWithTokens, "rdkafka": librdkafkaWithTokens, "franz": franzWithTokens,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			i := issuer.Start(t)
			i.Life = tokenLife
			key, _ := rsa.GenerateKey(rand.Reader, 2048)
			i.Use(jose.JSONWebKey{Key: key, KeyID: "first", Algorithm: "RS256"})
			config := fmt.Sprintf("data_dir: %q\nkafka: {sasl: OAUTHBEARER}\noauth: {issuer: %q, audience: %s}\n",
				t.TempDir(), i.URL, issuer.Audience)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			n := &node{TB: t, Process: binary.Serve(t, binary.Options{Path: path, Config: config}), ctx: ctx}
			defer time.AfterFunc(3*tokenLife/2, i.Rotate).Stop()
			produce(n, i)
			polled, err := client.New(n.Admin, nil).Poll(ctx, name, 0, client.Poll{Strategy: "first"})
			if err != nil || polled.End != oauthRecords || i.Issued.Load() < 3 || i.Fetches.Load() < 2 {
				t.Errorf("%d records, %d tokens, %d fetches of the keys: %v", polled.End, i.Issued.Load(), i.Fetches.Load(), err)
			}
			if strings.Contains(n.Process.Log(), "did not reauthenticate") {
				t.Error("a session has expired")
			}
		})
	}
}

func javaWithTokens(n *node, i *issuer.Issuer) {
	const module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin"
	file, endpoint := filepath.Join(n.TempDir(), "client.properties"), i.URL+"/token"
	properties := fmt.Sprintf(`bootstrap.servers=%s
security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.oauthbearer.token.endpoint.url=%s
sasl.login.callback.handler.class=%[3]sCallbackHandler
sasl.jaas.config=%[3]sModule required clientId="java" clientSecret="unused";
sasl.login.refresh.window.factor=0.5
`, n.Kafka, endpoint, module)
	if err := os.WriteFile(file, []byte(properties), 0o600); err != nil {
		n.Fatal(err)
	}
	args := n.javaArgs("ProducerPerformance", "--topic", "java", "--num-records", strconv.Itoa(oauthRecords),
		"--throughput", "10", "--record-size", "10", "--command-config", file)
	allow := "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + endpoint
	n.must(command{path: "java", args: append([]string{allow}, args...)})
}

func librdkafkaWithTokens(n *node, i *issuer.Issuer) {
	n.must(command{
		dir: "python", path: ".venv/bin/python", args: []string{"confluent_oauth.py"},
		env: []string{"TOKEN_URL=" + i.URL + "/token", fmt.Sprint("RECORDS=", oauthRecords)},
	})
}

func franzWithTokens(n *node, i *issuer.Issuer) {
	login := oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		i.Issued.Add(1)
		return oauth.Auth{Token: i.Token("franz", nil)}, nil
	})
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.SASL(login), kgo.AllowAutoTopicCreation())
	if err != nil {
		n.Fatal(err)
	}
	defer cl.Close()
	for range oauthRecords {
		if err := cl.ProduceSync(n.ctx, &kgo.Record{Topic: "franz"}).FirstErr(); err != nil {
			n.Fatal(err)
		}
		<-time.After(100 * time.Millisecond)
	}
}
