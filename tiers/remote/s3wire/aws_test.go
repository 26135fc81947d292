package s3wire_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

func writeFile(tb testing.TB, path, content string) {
	tb.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		tb.Fatal(err)
	}
}

func defaultChain(c *s3wire.Config) { c.Credentials = s3wire.Credentials{} }

func TestSettingsPrecedence(t *testing.T) {
	nowhere(t)
	writeFile(t, os.Getenv("AWS_CONFIG_FILE"), "[profile p]\nregion = profile\nendpoint_url = http://127.0.0.1:1\n")
	for _, c := range []struct{ env, value, query, want string }{ // each step adds to the environment
		{"AWS_PROFILE", "", "", "us-east-1 "},
		{"AWS_PROFILE", "absent", "", `profile "absent"`},
		{"AWS_PROFILE", "absent", "profile=p", "profile http://127.0.0.1:1"},
		{"AWS_PROFILE", "p", "", "profile http://127.0.0.1:1"},
		{"AWS_REGION", "env", "", "env http://127.0.0.1:1"},
		{"AWS_ENDPOINT_URL", "http://127.0.0.1:2", "", "env http://127.0.0.1:2"},
		{"AWS_ENDPOINT_URL_S3", "http://127.0.0.1:3", "", "env http://127.0.0.1:3 path"},
		{"AWS_REGION", "env", "region=us-east-1&endpoint=http://127.0.0.1:4", "us-east-1 http://127.0.0.1:4"},
		{"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true", "", "env  virtual"},
	} {
		t.Setenv(c.env, c.value)
		conf, _, err := s3wire.ParseURLOptions("s3://logs?" + c.query)
		if err == nil {
			conf, err = s3.Resolve(t.Context(), conf)
		}
		if got := fmt.Sprintln(conf.Region, conf.Endpoint, conf.Addressing, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestRegionAndCABundleFromTheEnvironment(t *testing.T) {
	nowhere(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/s3/") {
			respond(w, 400, "AuthorizationHeaderMalformed", "wrong region")
		}
	}))
	defer server.Close()
	t.Setenv("AWS_REGION", "eu-west-1")
	t.Setenv("AWS_CA_BUNDLE", t.TempDir()+"/ca.pem")
	writeFile(t, os.Getenv("AWS_CA_BUNDLE"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	each(t, func(t on) {
		mustPut(t, open(t, t.driver, t.bucket, through(server.URL), func(c *s3wire.Config) { c.Region = "" }), "k", []byte("x"))
	})
}

func TestRenewedCABundle(t *testing.T) {
	nowhere(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	each(t, func(t on) {
		bundle := certs.New(t).File
		b := open(t, t.driver, t.bucket, through(server.URL), func(c *s3wire.Config) { c.CABundle = bundle })
		if _, err := b.Stat(t.Context(), "k"); !strings.Contains(fmt.Sprint(err), "certificate") {
			t.Fatalf("with another CA: %v", err)
		}
		renewed := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
		writeFile(t, bundle, renewed)
		_, _ = b.Stat(t.Context(), "k") // Its rejection reloads the bundle.
		mustPut(t, b, "k", []byte("x"))
	})
}

// onlyKey accepts the requests that are signed with the access key of the current generation.
func onlyKey(generation *atomic.Int64) quirk {
	return func(r *http.Request) (int, string) {
		if !strings.Contains(r.Header.Get("Authorization"), fmt.Sprintf("=key%d/", generation.Load())) {
			return 400, "ExpiredToken"
		}
		return 0, ""
	}
}

func TestRotatedCredentialsFile(t *testing.T) {
	file := nowhere(t)
	each(t, func(t on) {
		var generation atomic.Int64
		b := remote.WithRetry(open(t, t.driver, t.bucket, defaultChain, imitate(t, onlyKey(&generation))), remote.RetryOptions{})
		for range 2 {
			writeFile(t, file, fmt.Sprintf("[default]\naws_access_key_id = key%d\naws_secret_access_key = s\n", generation.Add(1)))
			mustPut(t, b, "k", []byte("x"))
		}
		generation.Add(1)
		_, err := b.Stat(t.Context(), "k")
		wantErr(t, err, remote.ErrDenied)
	})
}

func TestInstanceRole(t *testing.T) {
	nowhere(t)
	var generation, requests atomic.Int64
	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		if !strings.HasSuffix(r.URL.Path, "/role") {
			fmt.Fprint(w, "role") // serves as both the token and the list of roles
			return
		}
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"key%d","SecretAccessKey":"s","Expiration":%q}`, generation.Load(), time.Now().Add(time.Hour).Format(time.RFC3339))
	}))
	defer metadata.Close()
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.URL)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "")
	each(t, func(t on) {
		requests.Store(0)
		_, err := open(t, t.driver, t.bucket, defaultChain).Stat(t.Context(), "k")
		if wantErr(t, err, remote.ErrDenied); requests.Load() > 0 {
			t.Error("AWS_EC2_METADATA_DISABLED was ignored")
		}
		t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
		b := remote.WithRetry(open(t, t.driver, t.bucket, defaultChain, imitate(t, onlyKey(&generation))), remote.RetryOptions{})
		for range 2 {
			generation.Add(1)
			mustPut(t, b, "k", []byte("x"))
		}
	})
}

func TestEncryptionAndStorageClass(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	each(t, func(t on) {
		for sse, keyID := range map[string]string{s3wire.SSES3: "", s3wire.SSEKMS: "alias/logs"} {
			policy := imitate(t, func(r *http.Request) (int, string) {
				var want [3]string
				if !r.URL.Query().Has("uploadId") { // S3 rejects these headers on parts
					want[0], want[1] = sse, keyID
					if strings.Contains(r.URL.Path, "/topics/") {
						want[2] = "STANDARD_IA"
					}
				}
				if [3]string{r.Header.Get(header), r.Header.Get(header + "-Aws-Kms-Key-Id"), r.Header.Get("X-Amz-Storage-Class")} != want {
					return 403, "AccessDenied"
				}
				return ignores(header, "X-Amz-Storage-Class")(r)
			})
			b := open(t, t.driver, t.bucket, policy, func(c *s3wire.Config) {
				c.SSE, c.KMSKeyID, c.StorageClass, c.SinglePut = sse, keyID, "STANDARD_IA", s3wire.MaxConditional
			})
			mustPut(t, b, "wal/small", []byte("x"))
			mustPut(t, b, "topics/small", []byte("x"))
			mustPut(t, b, "topics/large", noise(1, s3wire.MaxConditional+1))
		}
	})
}

func TestCreateIfMissing(t *testing.T) {
	each(t, func(t on) {
		b := open(t, t.driver, t.bucket, func(c *s3wire.Config) { c.Bucket += "-new" }).(*s3wire.Bucket)
		for _, want := range []bool{true, false} {
			if created, err := b.CreateIfMissing(t.Context()); created != want || err != nil {
				t.Fatalf("created %t, want %t: %v", created, want, err)
			}
		}
	})
}
