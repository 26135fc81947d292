package deploy

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/certs"
	"github.com/strandline-io/strandline/testenv/pgsrv"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

const chart = files + "helm"

// render returns the manifests for the values in testdata/helm-NAME.yaml.
func render(t *testing.T, name string) string {
	t.Helper()
	helm := testenv.Tool(t, "helm", installValidators)
	return run(t, "", helm, "template", "logs", chart, "--values", "testdata/helm-"+name+".yaml") + "\n"
}

func TestHelmSchema(t *testing.T) {
	helm := testenv.Tool(t, "helm", installValidators)
	for _, name := range []string{"node", "cluster"} {
		run(t, "", helm, "lint", "--strict", chart, "--values", "testdata/helm-"+name+".yaml")
	}
	manifests, file := render(t, "node")+render(t, "cluster"), filepath.Join(t.TempDir(), "rendered.yaml")
	check(t, os.WriteFile(file, []byte(manifests), 0o600))
	out := run(t, "", testenv.Tool(t, "kubernetes-validate", installValidators), "--strict", file)
	if strings.Count(out, " passed ") != strings.Count(manifests, "\nkind:") {
		t.Errorf("not every resource was validated:\n%s", out)
	}
	if n := strings.Count(manifests, "podAntiAffinity"); n != 2 {
		t.Errorf("%d StatefulSets keep their nodes on separate hosts, want the cluster's two", n)
	}
	for set, want := range map[string]string{
		"image=":                           "set image",
		"tls.clusterSecret=":               "tls.allowPlaintext",
		"cluster.enabled=false":            "need cluster.enabled",
		"cluster.zones[1].firstNodeID=101": "different names and node IDs",
		"volume.size=100GB":                "size",
		"cluster.replica=5":                "replica",
		"settings.drain_timeout=5m":        "the chart sets",

		"cluster.zones[0].name=" + strings.Repeat("z", 40): "at most 52",
	} {
		args := []string{"template", chart, "--values", "testdata/helm-cluster.yaml", "--set", set}
		cmd := exec.CommandContext(t.Context(), helm, args...)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("--set %s: %v, want %q: %.300s", set, err, want, out)
		}
	}
}

func TestHelmNotesWaitForEveryStatefulSet(t *testing.T) {
	// helm template omits the notes, so a copy of the chart renders them as a manifest.
	helm, copied := testenv.Tool(t, "helm", installValidators), t.TempDir()
	check(t, os.CopyFS(copied, os.DirFS(chart)))
	notes := `{{ define "notes" }}` + read(t, chart+"/templates/NOTES.txt") + "{{ end }}\n" +
		`notes: |{{ include "notes" . | nindent 2 }}`
	check(t, os.WriteFile(copied+"/templates/notes.yaml", []byte(notes), 0o600))
	for flag, fields := range map[string][]string{
		"--is-upgrade=false": {"readyReplicas"},
		"--is-upgrade":       {"updatedReplicas", "readyReplicas"},
	} {
		out := run(t, "", helm, "template", "logs", copied, flag, "--values", "testdata/helm-cluster.yaml")
		for set, replicas := range map[string]int{"logs-zone-a": 2, "logs-zone-b": 1} {
			for _, field := range fields {
				want := fmt.Sprintf("--for=jsonpath='{.status.%s}'=%d statefulset/%s", field, replicas, set)
				if !strings.Contains(out, want) || !strings.Contains(out, `name: "`+set+`"`) {
					t.Errorf("%s: the notes lack %s, or the chart lacks that StatefulSet", flag, want)
				}
			}
		}
	}
}

// helmPods returns the nodes of all StatefulSets, with the given Secrets' variables and files.
func helmPods(t *testing.T, name string, env map[string]string, secrets map[string]map[string]string) (pods []node) {
	t.Helper()
	for manifest := range strings.SplitSeq(render(t, name), "\n---\n") {
		if !strings.Contains(manifest, "\nkind: StatefulSet") {
			continue
		}
		var document any
		check(t, yaml.Unmarshal([]byte(manifest), &document))
		asJSON, err := json.Marshal(document)
		check(t, err)
		var set statefulSet
		check(t, json.Unmarshal(asJSON, &set))
		for i := range set.Spec.Replicas {
			pod := set.pod(t, set.Spec.Ordinals.Start+i)
			maps.Copy(pod.env, env)
			pod.files = set.Spec.Template.Spec.secretFiles(secrets)
			pods = append(pods, pod)
		}
	}
	return pods
}

func (p podSpec) secretFiles(secrets map[string]map[string]string) map[string]string {
	out := map[string]string{}
	for _, volume := range p.Volumes {
		for _, mount := range p.Containers[0].VolumeMounts {
			for key, content := range secrets[volume.Secret.SecretName] {
				if mount.Name == volume.Name {
					out[mount.MountPath+"/"+key] = content
				}
			}
		}
	}
	return out
}

// storage returns the variables of the Secret strandline-storage for a single node.
func (s *site) storage() map[string]string {
	bucket := s3srv.StartOwn(s.t).Bucket(s.t)
	endpoint := strings.TrimPrefix(bucket.Endpoint, "http://")
	s.addrs[endpoint] = endpoint
	return map[string]string{
		"STRANDLINE_BUCKET":        bucket.URL("s3", ""),
		"STRANDLINE_S3_ACCESS_KEY": bucket.AccessKey, "STRANDLINE_S3_SECRET_KEY": bucket.SecretKey,
	}
}

func (s *site) clusterStorage() map[string]string {
	env := s.storage()
	s.addrs["postgres:5432"] = pgsrv.Start(s.t).Addr
	env["STRANDLINE_CONTROL"] = pgsrv.URLAt("postgres:5432", "strandline")
	return env
}

// createUser returns the option with which a client logs in.
func (s *site) createUser(admin string) kgo.Opt {
	t := s.t
	user, file := scram.Auth{User: "app", Pass: "correct horse"}, filepath.Join(t.TempDir(), "password")
	check(t, os.WriteFile(file, []byte(user.Pass), 0o600))
	t.Setenv("STRANDLINE_TOKEN", token)
	run(t, "", binary.Build(t), "user", "create", user.User, "--password-file", file, "--admin", admin)
	return kgo.SASL(user.AsSha512Mechanism())
}

func (s *site) stop(pod node, p *binary.Process) {
	ctx, cancel := context.WithTimeout(s.t.Context(), pod.grace)
	defer cancel()
	check(s.t, p.Stop(ctx))
}

func TestHelmNode(t *testing.T) {
	s := newSite(t)
	pods := helmPods(t, "node", s.storage(), nil)
	p := s.start(pods...)[0]
	s.roundTrip(s.resolve("logs-1.logs-nodes.logs.svc:9092"), len(pods), s.createUser(p.Admin))
	s.stop(pods[0], p)
}

func TestHelmCluster(t *testing.T) {
	s, ca := newSite(t), certs.New(t)
	secrets := map[string]map[string]string{"public": {}, "internal": {"ca.crt": read(t, ca.File)}}
	issue := func(secret, key, name string) {
		cert, private := ca.Issue(name)
		secrets[secret][key+".crt"], secrets[secret][key+".key"] = read(t, cert), read(t, private)
	}
	issue("public", "tls", "logs")
	for _, node := range []string{"node-100", "node-101", "node-200"} {
		issue("internal", node, node+".strandline.internal")
	}
	pods := helmPods(t, "cluster", s.clusterStorage(), secrets)
	processes := s.start(pods...)

	t.Setenv("STRANDLINE_CA_FILE", ca.File)
	options := []kgo.Opt{s.createUser(processes[0].Admin), kgo.DialTLSConfig(&tls.Config{RootCAs: ca.Pool})}
	s.roundTrip(processes[0].Kafka, len(pods), options...)
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(processes[0].Kafka))...)
	check(t, err)
	defer cl.Close()
	s.eventually(func(ctx context.Context) error {
		metadata, err := kadm.NewClient(cl).BrokerMetadata(ctx)
		racks := map[int32]string{}
		for _, b := range metadata.Brokers {
			racks[b.NodeID] = *b.Rack
		}
		if got := fmt.Sprint(racks); got != "map[100:zone-a 101:zone-a 200:zone-b]" {
			return fmt.Errorf("the racks are %s: %w", got, err)
		}
		return nil
	})
	s.stop(pods[2], processes[2])
}
