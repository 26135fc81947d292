package deploy

import (
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

type composeService struct {
	Build                   string
	Environment             map[string]string
	Ports, Volumes, Secrets []string
	Grace                   time.Duration `yaml:"stop_grace_period"`
}

// startCompose runs the Strandline services of a file. Test servers replace MinIO and PostgreSQL.
func startCompose(t *testing.T, file string) *site {
	t.Helper()
	var project struct{ Services map[string]composeService }
	text := os.Expand(read(t, files+file), func(variable string) string { return strings.Split(variable, ":")[0] })
	check(t, yaml.Unmarshal([]byte(text), &project))
	s, minio, postgres := newSite(t), project.Services["minio"].Environment, project.Services["postgres"].Environment
	if postgres != nil {
		s.addrs["postgres:5432"] = pgsrv.Start(t).Addr
	}
	store := s3srv.StartOwn(t)
	s.addrs["minio:9000"] = strings.TrimPrefix(store.Endpoint, "http://")

	var nodes []node
	for name, service := range project.Services {
		if service.Build == "" {
			continue
		}
		n := containerNode(t, name)
		maps.Copy(n.env, service.Environment)
		const user, password = "STRANDLINE_S3_ACCESS_KEY", "STRANDLINE_S3_SECRET_KEY"
		if n.env[user] != minio["MINIO_ROOT_USER"] || n.env[password] != minio["MINIO_ROOT_PASSWORD"] || n.env["PGPASSWORD"] != postgres["POSTGRES_PASSWORD"] {
			t.Fatalf("the credentials of %s do not match those of its servers", name)
		}
		n.env[user], n.env[password] = store.AccessKey, store.SecretKey
		n.tokenFile, n.grace = "/run/secrets/"+service.Secrets[0], service.Grace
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
}
