package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// securedSource starts a broker with the topic events. It accepts the first SASL message if accepts
// returns a response.
func securedSource(t *testing.T, mechanism string, accepts func(message []byte) []byte) (addr string) {
	t.Helper()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "events"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		switch resp := req.ResponseKind().(type) {
		case *kmsg.SASLHandshakeResponse:
			resp.SupportedMechanisms = []string{mechanism}
			if req.(*kmsg.SASLHandshakeRequest).Mechanism != mechanism {
				resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
			}
			return resp, nil, true
		case *kmsg.SASLAuthenticateResponse:
			resp.SASLAuthBytes = accepts(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
			if resp.SASLAuthBytes == nil {
				resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
			}
			return resp, nil, true
		}
		return nil, nil, false
	})
	return c.ListenAddrs()[0]
}

func TestImportWithOAuthClientCredentials(t *testing.T) {
	var issued, accepted atomic.Int32
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, secret, _ := r.BasicAuth(); id != "migration" || secret != "dummy%2Bsecret" ||
			r.PostFormValue("grant_type") != "client_credentials" || r.PostFormValue("scope") != "kafka" {
			http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
			return
		}
		issued.Add(1)
		fmt.Fprint(w, `{"access_token":"dummy-token","token_type":"Bearer","expires_in":"3600"}`)
	}))
	defer tokens.Close()
	addr := securedSource(t, "OAUTHBEARER", func(message []byte) []byte {
		if string(message) != "n,,\x01auth=Bearer dummy-token\x01logicalCluster=lkc-1\x01\x01" {
			return nil
		}
		accepted.Add(1)
		return []byte{}
	})
	s, secret := newShell(t), filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("dummy+secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	command := func(more string) []string {
		return append([]string{"import", "events", "--sasl-password-file", secret}, strings.Fields(
			"--quiet-period 0s --sasl-mechanism oauthbearer --sasl-user migration --oauth-scope kafka --from "+addr+
				" --oauth-token-url "+tokens.URL+" "+more)...)
	}
	s.rejected(2, "only on loopback", command("--dry-run --oauth-token-url http://tokens.invalid/")...)
	s.rejected(2, "need --sasl-mechanism OAUTHBEARER", command("--sasl-mechanism PLAIN")...)
	s.rejected(1, "401 Unauthorized invalid_client", command("--sasl-user other")...)
	s.rejected(1, "SASL_AUTHENTICATION_FAILED", command("")...)
	issued.Store(0)
	if out := s.must(command("--oauth-extension logicalCluster=lkc-1")...); !strings.Contains(out, "topics are open") ||
		issued.Load() != 1 || accepted.Load() < 2 {
		t.Errorf("%d tokens for %d connections:\n%s", issued.Load(), accepted.Load(), out)
	}
}

func TestImportWithIAM(t *testing.T) {
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "DUMMYKEY", "AWS_SECRET_ACCESS_KEY": "dummy", "AWS_SESSION_TOKEN": "dummy-session",
		"AWS_REGION": "eu-west-1", "AWS_EC2_METADATA_DISABLED": "true", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": none, "AWS_SHARED_CREDENTIALS_FILE": none,
	} {
		t.Setenv(name, value)
	}
	addr := securedSource(t, "AWS_MSK_IAM", func(message []byte) []byte {
		var signed map[string]string
		if json.Unmarshal(message, &signed) != nil || !strings.HasPrefix(signed["x-amz-credential"], "DUMMYKEY/") ||
			!strings.HasSuffix(signed["x-amz-credential"], "/eu-west-1/kafka-cluster/aws4_request") ||
			signed["x-amz-security-token"] != "dummy-session" || len(signed["x-amz-signature"]) != 64 {
			return nil
		}
		return []byte(`{"version":"2020_10_22","request-id":"1"}`)
	})
	s := newShell(t)
	command := strings.Fields("import events --quiet-period 0s --sasl-mechanism AWS_MSK_IAM --from " + addr)
	s.must(append(command, "--dry-run")...)
	s.rejected(2, "not --sasl-user", append(command, "--sasl-user", "ana")...)
	t.Setenv("AWS_ACCESS_KEY_ID", "OTHERKEY")
	s.rejected(1, "SASL_AUTHENTICATION_FAILED", command...)
}
