// Package deploy tests the files in docs/deploy without a container engine. It extracts each node's
// command, environment, mounts and addresses from them, and runs the real program accordingly.
//
// Each deployment's settings are validated as written, and a record is produced and consumed.
// Loopback ports stand in for addresses, temporary directories for volumes, and the test S3 server
// for MinIO. The package machine runs the unit, the image, the Compose files and the chart under
// systemd, Docker and a kubelet, which the list below does not include.
//
// # What else is tested
//
//   - Archives: the one for the test machine's platform runs the demo outside the source checkout.
//     The others are not run.
//   - Dockerfile: with STRANDLINE_SOAK=1, Buildah builds the image from image-files, and the demo
//     and a node run in a chroot of it, as its user. The stage that compiles in the Go image,
//     container runtimes and platforms other than linux/amd64 are not tested.
//   - Compose: docker-compose config, published ports and matching credentials, but not the images
//     or volume ownership.
//   - systemd: systemd-analyze verify and a clean stop, but not the sandbox options at run time.
//   - Kubernetes: strict API schemas, probes and a SASL login, but not scheduling, DNS or the
//     network policy.
//   - Helm: helm lint, strict API schemas and rejected values. One node, and three with two zones
//     and TLS, start from the rendered manifests and stop cleanly. Scheduling across hosts, the
//     disruption budget and the network policy are not tested.
//   - Alerts and dashboard: promtool, and that every metric and label exists in a real /metrics, but
//     not the rendering in Grafana.
package deploy

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

const (
	files = "../../docs/deploy/"
	token = "0123456789abcdef"
)

var (
	hostPort = regexp.MustCompile(`[\w.-]+:\d{4,5}\b`)
	hostPath = regexp.MustCompile(`/(?:var/lib|etc)/[\w/.-]+`)
)

func TestMain(m *testing.M) { os.Exit(binary.Main(func() int { return s3srv.Main(m) })) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(name)
	check(t, err)
	return string(content)
}

// directive returns the rest of the first line that starts with prefix.
func directive(t *testing.T, text, prefix string) string {
	t.Helper()
	_, rest, ok := strings.Cut(text, "\n"+prefix)
	if !ok {
		t.Fatalf("no line starts with %q", prefix)
	}
	line, _, _ := strings.Cut(rest, "\n")
	return line
}

// node is a process as a deployment file describes it.
type node struct {
	host      string
	env       map[string]string
	config    string // YAML
	volume    string // the persistent directory
	tokenFile string // where the deployment puts the tokens
	grace     time.Duration
	files     map[string]string // other mounted files, by path
}

// containerNode returns a node with the defaults of the image.
func containerNode(t *testing.T, host string) node {
	t.Helper()
	image := read(t, "../../Dockerfile")
	build := directive(t, read(t, files+"image-files"), "CGO_ENABLED=0 GOOS=linux go build ")
	_, installed, _ := strings.Cut(build, `"$root`)
	installed, _, _ = strings.Cut(installed, `"`)
	if directive(t, image, "CMD ") != `["serve"]` || directive(t, image, "ENTRYPOINT ") != `["`+installed+`"]` {
		t.Fatal("the image does not run strandline serve")
	}
	name, value, _ := strings.Cut(directive(t, image, "ENV "), "=")
	return node{host: host, env: map[string]string{name: value}}
}

// site maps the addresses of a deployment to loopback ports. Using an address that the deployment
// does not provide fails the test.
type site struct {
	t     *testing.T
	addrs map[string]string
}

func newSite(t *testing.T) *site {
	t.Helper()
	return &site{t, map[string]string{}}
}

func (s *site) allocate(addr string) string {
	for s.addrs[addr] == "" {
		free, err := pgsrv.FreeAddr(s.t.Context())
		check(s.t, err)
		if !slices.Contains(slices.Collect(maps.Values(s.addrs)), free) {
			s.addrs[addr] = free
		}
	}
	return s.addrs[addr]
}

func (s *site) resolve(addr string) string {
	if s.addrs[addr] == "" {
		s.t.Fatalf("the deployment does not provide %s", addr)
	}
	return s.addrs[addr]
}

// load validates a node's settings with their original addresses. Only its paths are moved.
func (s *site) load(n node) (binary.Options, *gateway.Loaded) {
	t, root := s.t, s.t.TempDir()
	relocate := func(path string) string {
		if path != n.tokenFile && n.files[path] == "" && (n.volume == "" || !strings.HasPrefix(path, n.volume+"/")) {
			t.Fatalf("%s is not mounted on %s", path, n.host)
		}
		return root + path
	}
	o := binary.Options{Path: binary.Build(t), Config: hostPath.ReplaceAllStringFunc(n.config, relocate)}
	for name, value := range n.env {
		o.Env = append(o.Env, name+"="+hostPath.ReplaceAllStringFunc(value, relocate))
	}
	check(t, os.MkdirAll(root+n.volume, 0o700))
	check(t, os.MkdirAll(root+filepath.Dir(n.tokenFile), 0o700))
	check(t, os.WriteFile(root+n.tokenFile, []byte(token), 0o600))
	for path, content := range n.files {
		check(t, os.MkdirAll(root+filepath.Dir(path), 0o700))
		check(t, os.WriteFile(root+path, []byte(content), 0o600))
	}
	check(t, os.WriteFile(root+"/config.yaml", []byte(o.Config), 0o600))
	l, err := gateway.Load(gateway.Sources{File: root + "/config.yaml", Environ: o.Env})
	check(t, err)
	check(t, l.Validate())
	if len(l.Warnings) > 0 || l.Admin.TokenFile == "" || n.grace <= l.DrainTimeout {
		t.Fatalf("%s: warnings %q, token file %q, %s to drain for %s", n.host, l.Warnings, l.Admin.TokenFile, n.grace, l.DrainTimeout)
	}
	return o, l
}

// start runs the nodes at the same time, as an orchestrator does, and waits until they are ready.
func (s *site) start(nodes ...node) []*binary.Process {
	options, probes := make([]binary.Options, len(nodes)), make([]string, len(nodes))
	for i, n := range nodes {
		o, l := s.load(n)
		// Other hosts cannot reach a listener on a node's own loopback interface.
		onHost := strings.NewReplacer("0.0.0.0", n.host, "127.0.0.1", "loopback."+n.host)
		listeners := map[string]string{}
		for _, e := range l.Entries() {
			if strings.HasSuffix(e.Key, "listen") && e.Value != "" {
				listeners["STRANDLINE_"+strings.ToUpper(strings.ReplaceAll(e.Key, ".", "_"))] = s.allocate(onHost.Replace(e.Value))
			}
		}
		for j, variable := range o.Env {
			if name, _, _ := strings.Cut(variable, "="); listeners[name] != "" {
				o.Env[j] = name + "=" + listeners[name]
			} else {
				o.Env[j] = hostPort.ReplaceAllStringFunc(variable, s.resolve)
			}
		}
		o.Kafka, o.Admin = listeners["STRANDLINE_KAFKA_LISTEN"], listeners["STRANDLINE_ADMIN_LISTEN"]
		options[i], probes[i] = o, listeners["STRANDLINE_ADMIN_PROBES_LISTEN"]
	}
	var group errgroup.Group
	processes := make([]*binary.Process, len(nodes))
	for i, o := range options {
		group.Go(func() (err error) {
			processes[i], err = binary.Start(s.t, o)
			return err
		})
	}
	check(s.t, group.Wait())
	for i, p := range processes {
		s.get(cmp.Or(probes[i], p.Admin)+"/readyz", "")
	}
	return processes
}

// eventually retries until try succeeds. The deadline only ends a test that would hang.
func (s *site) eventually(try func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	for err := try(ctx); err != nil; err = try(ctx) {
		select {
		case <-ctx.Done():
			s.t.Fatal(err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// get waits for status 200 and returns the body.
func (s *site) get(url, bearer string) string {
	s.t.Helper()
	var body []byte
	s.eventually(func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+url, nil)
		check(s.t, err)
		req.Header.Set("Authorization", "Bearer "+bearer)
		resp, err := http.DefaultClient.Do(req)
		check(s.t, err)
		defer resp.Body.Close()
		if body, err = io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %s", url, resp.Status, body)
		}
		return err
	})
	return string(body)
}

// roundTrip creates a topic with a replica on every node, then produces, consumes and commits.
func (s *site) roundTrip(bootstrap string, nodes int, opts ...kgo.Opt) {
	s.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(bootstrap))...)
	check(s.t, err)
	defer cl.Close()
	var topic string
	s.eventually(func(ctx context.Context) error {
		topic = rand.Text()
		if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, int16(nodes), nil, topic); err != nil {
			return err
		}
		return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("hello")}).FirstErr()
	})
	cl.AddConsumeTopics(topic)
	s.eventually(func(ctx context.Context) error {
		fetches := cl.PollFetches(ctx)
		if !slices.ContainsFunc(fetches.Records(), func(r *kgo.Record) bool { return string(r.Value) == "hello" }) {
			return fmt.Errorf("the record was not consumed: %v", fetches.Errors())
		}
		return nil
	})
	s.eventually(func(ctx context.Context) error {
		return kadm.NewClient(cl).CommitAllOffsets(ctx, "group", kadm.OffsetsFromRecords(kgo.Record{Topic: topic}))
	})
}
