package deploy

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// secretsDir is where the services mount the volume of secrets.
const secretsDir = "/etc/secrets"

type composeService struct {
	Build          struct{ Context string }
	Environment    map[string]string
	Ports, Volumes []string
	Grace          time.Duration `yaml:"stop_grace_period"`
}

// composeServices reads a file as if no variable were set.
func composeServices(t *testing.T, file string) map[string]composeService {
	t.Helper()
	var project struct{ Services map[string]composeService }
	check(t, yaml.Unmarshal([]byte(os.Expand(read(t, files+file), func(string) string { return "" })), &project))
	return project.Services
}

// writeSecrets runs the service of that name on dir, and returns the files by their paths in a container.
func writeSecrets(t *testing.T, dir string, env ...string) map[string]string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-s", dir)
	cmd.Stdin = strings.NewReader(read(t, files+"compose/write-secrets"))
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, env...)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("write-secrets: %v\n%s", err, out)
	}
	entries, err := os.ReadDir(dir)
	check(t, err)
	written := map[string]string{}
	for _, e := range entries {
		written[secretsDir+"/"+e.Name()] = read(t, filepath.Join(dir, e.Name()))
	}
	return written
}

// withoutAWSKeys hides the developer's own keys, which would take precedence over a credentials file.
func withoutAWSKeys(t *testing.T) {
	t.Helper()
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") && name != "AWS_EC2_METADATA_DISABLED" {
			t.Setenv(name, "")
		}
	}
}

// startCompose runs the Strandline services of a file. Test servers replace MinIO and PostgreSQL.
func startCompose(t *testing.T, file string) *site {
	t.Helper()
	withoutAWSKeys(t)
	s, services := newSite(t), composeServices(t, file)
	if _, ok := services["postgres"]; ok {
		s.addrs["postgres:5432"] = pgsrv.Start(t).Addr
	}
	store := s3srv.StartOwn(t)
	s.addrs["minio:9000"] = strings.TrimPrefix(store.Endpoint, "http://")
	secrets := writeSecrets(t, t.TempDir(), "STRANDLINE_TOKEN="+token, "MINIO_PASSWORD="+store.SecretKey)
	const credentials = secretsDir + "/aws-credentials"
	secrets[credentials] = strings.Replace(secrets[credentials], "strandline", store.AccessKey, 1)

	var nodes []node
	for name, service := range services {
		if service.Build.Context == "" {
			continue
		}
		n := containerNode(t, name)
		maps.Copy(n.env, service.Environment)
		if slices.Contains(service.Volumes, "secrets:"+secretsDir+":ro") {
			n.tokenFile, n.files = secretsDir+"/tokens", secrets
		}
		n.grace = service.Grace
		_, n.volume, _ = strings.Cut(service.Volumes[0], ":")
		for _, port := range service.Ports {
			if !strings.HasPrefix(port, "127.0.0.1:") {
				t.Fatalf("%s publishes %s to other machines", name, port)
			}
			i := strings.LastIndex(port, ":")
			s.addrs[port[:i]] = s.allocate(name + port[i:])
		}
		nodes = append(nodes, n)
	}
	s.start(nodes...)
	return s
}

func TestComposeNode(t *testing.T) {
	s := startCompose(t, "compose.yaml")
	s.roundTrip(s.resolve("127.0.0.1:9092"), 1)
	s.roundTrip(s.resolve("strandline:19092"), 1)
	s.get(s.resolve("127.0.0.1:8092")+"/v1/topics", token)
}

func TestComposeCluster(t *testing.T) {
	s := startCompose(t, "compose.cluster.yaml")
	for _, last := range []string{"2", "3", "4"} {
		s.roundTrip(s.resolve("127.0.0.1:909"+last), 3)
		s.get(s.resolve("127.0.0.1:809"+last)+"/v1/topics", token)
	}

	// A client in another container cannot use the published ports.
	inside := []string{s.resolve("node-1:19092"), s.resolve("node-2:19092"), s.resolve("node-3:19092")}
	s.roundTrip(inside[0], 3)
	cl, err := kgo.NewClient(kgo.SeedBrokers(inside[0]))
	check(t, err)
	defer cl.Close()
	brokers, err := kadm.NewClient(cl).ListBrokers(t.Context())
	check(t, err)
	for _, b := range brokers {
		if got := fmt.Sprintf("%s:%d", b.Host, b.Port); got != inside[b.NodeID-1] {
			t.Errorf("node %d is advertised to containers at %s, want %s", b.NodeID, got, inside[b.NodeID-1])
		}
	}
}

func TestComposeNeedsNoVariableAndNeverReplacesTheUsersMinIO(t *testing.T) {
	compose := testenv.Tool(t, "docker-compose", installValidators)
	for _, name := range []string{"MINIO_PASSWORD", "POSTGRES_PASSWORD", "STRANDLINE_TOKEN"} {
		t.Setenv(name, "")
	}
	for _, file := range []string{"compose.yaml", "compose.cluster.yaml"} {
		for _, image := range []string{"", "example/minio:1"} {
			t.Setenv("MINIO_IMAGE", image)
			var project struct {
				Services map[string]struct {
					Image string
					Build map[string]any
				}
			}
			out := run(t, files, compose, "--env-file", os.DevNull, "--file", file, "config")
			check(t, yaml.Unmarshal([]byte(out), &project))
			if minio := project.Services["minio"]; minio.Image != image || (minio.Build == nil) == (image == "") {
				t.Errorf("%s with MINIO_IMAGE=%s: MinIO is %+v", file, image, minio)
			}
		}
	}
}

func TestComposeSecretsAreGeneratedAndKeptUnlessGiven(t *testing.T) {
	dir := t.TempDir()
	first, other := writeSecrets(t, dir), writeSecrets(t, t.TempDir())
	for name, secret := range first {
		if len(secret) < 48 || secret == other[name] {
			t.Errorf("%s is not random: %q", name, secret)
		}
	}
	if again := writeSecrets(t, dir); !maps.Equal(again, first) {
		t.Errorf("a second start changed %q to %q", first, again)
	}

	const password = `a:b\n 'c' $d`
	given := writeSecrets(t, dir, "POSTGRES_PASSWORD="+password)
	services := composeServices(t, "compose.cluster.yaml")
	if got := given[services["postgres"].Environment["POSTGRES_PASSWORD_FILE"]]; got != password+"\n" {
		t.Errorf("PostgreSQL has the password %q", got)
	}
	node := services["node-1"].Environment
	t.Setenv("PGPASSWORD", "")
	t.Setenv("PGPASSFILE", strings.Replace(node["PGPASSFILE"], secretsDir, dir, 1))
	config, err := pgconn.ParseConfig(node["STRANDLINE_CONTROL"])
	check(t, err)
	if config.Password != password {
		t.Errorf("the nodes have the password %q", config.Password)
	}
	if again := writeSecrets(t, dir); !maps.Equal(again, given) {
		t.Errorf("a start without the variable changed %q to %q", given, again)
	}
}

func TestComposeSecretsOpenMinIO(t *testing.T) {
	withoutAWSKeys(t)
	s, dir := newSite(t), t.TempDir()
	writeSecrets(t, dir)
	address := s.allocate("minio:9000")
	minio := exec.CommandContext(t.Context(), testenv.Tool(t, "minio", installMinIO),
		"server", t.TempDir(), "--address", address)
	minio.Env = []string{"HOME=" + t.TempDir(), "MINIO_BROWSER=off"}
	for name, value := range composeServices(t, "compose/services.yaml")["minio"].Environment {
		minio.Env = append(minio.Env, name+"="+strings.Replace(value, secretsDir, dir, 1))
	}
	binary.DieWithParent(minio)
	check(t, minio.Start())
	t.Cleanup(func() { minio.Wait() })
	await.Success(t, "MinIO listens", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})

	// A start fails unless the store accepts the credentials.
	binary.Serve(t, binary.Options{Path: binary.Build(t), Env: []string{
		"STRANDLINE_DATA_DIR=" + t.TempDir(), "STRANDLINE_CREATE_BUCKET=true",
		"STRANDLINE_BUCKET=s3://strandline?region=us-east-1&endpoint=http://" + address,
		"AWS_SHARED_CREDENTIALS_FILE=" + dir + "/aws-credentials",
	}})
}

func TestMinIOImageRejectsAnotherPackage(t *testing.T) {
	script, image := files+"compose/unpack-minio", t.TempDir()+"/image"
	out, err := exec.CommandContext(t.Context(), "sh", script, script, image).CombinedOutput()
	if _, missing := os.Stat(image); err == nil || missing == nil {
		t.Errorf("a file with another checksum was unpacked: %v\n%s", err, out)
	}
}
