package s3wire_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// acceptAll is a store that accepts every PUT and an STS that accepts every web identity.
var acceptAll = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("ETag", `"e"`)
	if r.Method == http.MethodPost {
		fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	}
})

// countingProxy serves plain requests itself and tunnels every CONNECT to one address.
type countingProxy struct {
	tunnelTo string
	requests atomic.Int64
}

func (p *countingProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.requests.Add(1)
	if r.Method != http.MethodConnect {
		acceptAll(w, r)
		return
	}
	server, err := new(net.Dialer).DialContext(r.Context(), "tcp", p.tunnelTo)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer server.Close()
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer client.Close()
	fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() { _, _ = io.Copy(client, server) }()
	_, _ = io.Copy(server, client)
}

// proxyable returns a loopback URL of s that net/http does not exempt from proxies. It exempts
// only loopback IP addresses and the lower-case name.
func proxyable(s *httptest.Server) string { return strings.Replace(s.URL, "127.0.0.1", "LOCALHOST", 1) }

func TestProxyFromTheEnvironment(t *testing.T) {
	const child = "STRANDLINE_TEST_PROXY_CHILD" // net/http reads the proxy variables once per process
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	nowhere(t)
	plain, exempt, secure := httptest.NewServer(acceptAll), httptest.NewServer(acceptAll), httptest.NewTLSServer(acceptAll)
	proxy := &countingProxy{tunnelTo: secure.Listener.Addr().String()}
	front := httptest.NewServer(proxy)
	for _, s := range []*httptest.Server{plain, exempt, secure, front} {
		t.Cleanup(s.Close)
	}
	for name, value := range map[string]string{"HTTP_PROXY": front.URL, "HTTPS_PROXY": front.URL, "NO_PROXY": strings.TrimPrefix(proxyable(exempt), "http://")} {
		t.Setenv(name, value)
		t.Setenv(strings.ToLower(name), "")
	}
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false")
	t.Setenv("AWS_ENDPOINT_URL_STS", proxyable(plain))
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::000000000000:role/test")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", t.TempDir()+"/token")
	writeFile(t, os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), "token")
	trust := func(c *s3wire.Config) {
		c.HTTP.TLSConfig = secure.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		c.HTTP.TLSConfig.ServerName = "127.0.0.1"
	}
	for driver := range drivers {
		for name, c := range map[string]struct {
			store   *httptest.Server
			changes []change
			proxied int64
		}{
			"HTTP_PROXY":  {plain, nil, 1},
			"HTTPS_PROXY": {secure, []change{trust}, 1},
			"NO_PROXY":    {exempt, nil, 0},
			"STS":         {exempt, []change{defaultChain}, 1},
		} {
			b := open(t, driver, s3srv.Bucket{Name: "logs", Endpoint: proxyable(c.store), AccessKey: "a", SecretKey: "s"}, c.changes...)
			mustPut(t, b, "k", []byte("x"))
			if got := proxy.requests.Swap(0); got != c.proxied {
				t.Errorf("%s, %s: the proxy received %d requests, want %d", driver, name, got, c.proxied)
			}
		}
	}
}
