package machine

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	chartToken    = "0123456789abcdef0123456789abcdef"
	chartPassword = "a-password-for-the-test"
)

func TestHelm(t *testing.T) {
	g := newGuest(t, bare, "6G")
	g.logs = "tail -n 20 /var/log/*.log /var/log/pods/*/*/*.log; kubectl get events"
	archive := g.addDisk(t, "cp", imageArchive(t))
	g.boot(t)
	g.run(t, "/mnt/kubernetes "+archive)
	g.run(t, "kubectl create secret generic strandline-tokens --from-literal tokens="+chartToken)

	t.Run("SingleNode", func(t *testing.T) {
		r := release{g, "single"}
		r.install(t, "", "")
		defer g.run(t, "kubectl scale statefulset single --replicas 0")
		r.awaitPod(t, 1)
		orders := r.topic(t, 1)
		g.run(t, "kubectl delete pod single-1")
		r.awaitPod(t, 1)
		orders.verify(t)
		orders.write(t)
	})

	t.Run("Cluster", func(t *testing.T) {
		r := release{g, "cluster"}
		const values = "--set cluster.enabled=true,cluster.allowSharedHosts=true"
		r.followNotes(t, r.install(t, values,
			"--from-literal STRANDLINE_CONTROL=postgres://postgres@10.88.0.1/postgres?sslmode=disable"))
		orders := r.topic(t, 3)

		const next = "localhost/strandline:next"
		g.run(t, "ctr --namespace k8s.io images tag localhost/strandline:test "+next)
		notes := r.helm(t, "upgrade", values+" --set image="+next)
		for id := 1; id <= 3; id++ {
			stop := orders.produce(t, 1)
			orders.awaitAcks(t, 3)
			g.run(t, fmt.Sprint("kubectl delete pod cluster-", id))
			orders.awaitAcks(t, 6)
			stop()
			r.awaitPod(t, id)
			g.awaitScript(t, r.command(id, "cluster status --check"))
		}
		r.followNotes(t, notes)
		g.expect(t, "kubectl get pods -l app.kubernetes.io/instance=cluster -o jsonpath={..spec.containers..image}",
			next+" "+next+" "+next)
		orders.verify(t)
	})
}

// imageArchive builds the image with Buildah, as the manual does.
func imageArchive(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	buildah := func(args ...string) {
		t.Helper()
		storage := []string{"--root", dir + "/storage", "--runroot", dir + "/run", "--storage-driver", "vfs"}
		host(t, "buildah", append(storage, args...)...)
	}
	const name = "localhost/strandline:test"
	buildah("build", "--format", "docker", "--pull-never", "--isolation", "chroot",
		"--build-context", "build="+filepath.Join(scratch, "tree/build"), "--tag", name, repository)
	buildah("push", name, "docker-archive:"+dir+"/image.tar:"+name)
	return dir + "/image.tar"
}

// release is an installation of the chart.
type release struct {
	guest *guest
	name  string
}

func (r release) install(t *testing.T, values, storage string) (notes string) {
	t.Helper()
	r.guest.run(t, fmt.Sprintf(`kubectl create secret generic %[1]s-storage %[2]s \
		--from-literal 'STRANDLINE_BUCKET=s3://%[1]s?endpoint=http://10.88.0.1:9000&region=us-east-1' \
		--from-literal STRANDLINE_S3_ACCESS_KEY=strandline --from-literal STRANDLINE_S3_SECRET_KEY=dummy-password \
		--from-literal STRANDLINE_S3_ALLOW_HTTP=true --from-literal STRANDLINE_CREATE_BUCKET=true`, r.name, storage))
	return r.helm(t, "install", values)
}

func (r release) helm(t *testing.T, verb, values string) (notes string) {
	t.Helper()
	return r.guest.run(t, fmt.Sprintf(`helm %[1]s %[2]s /mnt/checkout/docs/deploy/helm --disable-openapi-validation \
		--set image=localhost/strandline:test,tls.allowPlaintext=true,secrets.storage=%[2]s-storage \
		--set resources.requests.cpu=100m,resources.requests.memory=1Gi,resources.limits.memory=1Gi \
		%[3]s`, verb, r.name, values))
}

// followNotes runs the commands that the chart has printed.
func (r release) followNotes(t *testing.T, notes string) {
	t.Helper()
	_, commands, ok := strings.Cut(notes, "kubectl wait")
	if !ok {
		t.Fatalf("the notes have no command that waits:\n%s", notes)
	}
	r.guest.run(t, "kubectl wait"+commands)
}

// awaitPod uses curl, because each start of kubectl takes the emulator several seconds.
func (r release) awaitPod(t *testing.T, id int) {
	t.Helper()
	r.guest.awaitScript(t, fmt.Sprintf(`# pod %[1]s-%[2]d
		curl -sSk -H 'Authorization: Bearer admin' https://127.0.0.1:6443/api/v1/namespaces/default/pods/%[1]s-%[2]d |
			grep '"ready": true'`, r.name, id))
}

// command returns a script that runs the program in a pod's network, where its admin API listens.
func (r release) command(id int, args string) string {
	return fmt.Sprintf(`# %[3]s
		for pid in $(pgrep -x strandline); do
			if grep -qzx POD=%[1]s-%[2]d /proc/$pid/environ; then
				STRANDLINE_TOKEN=%[4]s exec nsenter --net --target $pid /mnt/checkout/strandline %[3]s
			fi
		done
		false`, r.name, id, args, chartToken)
}

// topic creates a user, and a topic that it writes to. Its client finds the pods by their DNS names.
func (r release) topic(t *testing.T, replicas int16) *topic {
	t.Helper()
	r.guest.run(t, r.command(1, "user create app --password-file - <<<"+chartPassword))
	p := &topic{
		guest: r.guest, brokers: []string{r.name + "-nodes.default.svc:9092"},
		options: []kgo.Opt{kgo.SASL(scram.Auth{User: "app", Pass: chartPassword}.AsSha512Mechanism())},
		name:    "orders", partitions: 3, replicas: replicas,
	}
	p.create(t)
	p.write(t)
	return p
}
