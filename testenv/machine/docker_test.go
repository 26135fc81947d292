package machine

import (
	"strings"
	"testing"
)

// TestDocker runs its parts in one guest, because they share the start of Docker and its build cache.
func TestDocker(t *testing.T) {
	g := newGuest(t, systemd, "4G")
	g.logs = "docker ps --all; for c in $(docker ps --all --quiet); do docker logs --tail 20 $c; done"
	g.boot(t)
	g.run(t, `systemctl enable --now docker
		cp -r /mnt/checkout /root
		cd /root/checkout/docs/deploy
		cp /opt/minio.conda compose
		echo MINIO_URL=minio.conda >.env`)
	g.run(t, "/mnt/stand-ins")
	t.Run("Image", func(t *testing.T) { testImage(t, g) })
	t.Run("Compose", func(t *testing.T) { testCompose(t, g) })
	t.Run("ComposeCluster", func(t *testing.T) { testComposeCluster(t, g) })
}

// awaitHealthy waits for the health checks of some containers.
func awaitHealthy(t *testing.T, g *guest, containers ...string) {
	t.Helper()
	for _, name := range containers {
		g.awaitScript(t, "curl -sS --unix-socket /run/docker.sock docker/containers/"+name+`/json |
			grep '"Status":"healthy"'`)
	}
}

// stopCleanly stops a node's container, which must allow for drain_timeout and have kept within its memory.
func stopCleanly(t *testing.T, g *guest, container string) {
	t.Helper()
	const state = "exit={{.State.ExitCode}} oom={{.State.OOMKilled}} timeout={{json .Config.StopTimeout}}"
	g.expect(t, "docker stop "+container+"; docker inspect --format '"+state+"' "+container,
		"exit=0 oom=false timeout=90")
}

// rebootWithLessMemory checks that the nodes start with the machine, and serve their records within a lower limit.
func rebootWithLessMemory(t *testing.T, g *guest, orders *topic, containers ...string) {
	t.Helper()
	g.run(t, "docker update --memory 256m --memory-swap 256m "+strings.Join(containers, " "))
	g.reboot(t)
	orders.verify(t)
	orders.write(t)
	g.expect(t, "docker exec "+containers[0]+" strandline config print", "memory limit 256MiB")
	g.expect(t, "cat /proc/vmstat", "\noom_kill 0\n") // a restart policy would hide it
}

// wantOnlyLoopback checks the addresses at which the nodes' ports are published.
func wantOnlyLoopback(t *testing.T, g *guest, ports ...string) {
	t.Helper()
	got := g.run(t, `ss -Htln | awk '{print $4}' | grep '09[0-9]$' | sort | xargs`)
	if want := "127.0.0.1:" + strings.Join(ports, " 127.0.0.1:"); got != want {
		t.Errorf("the guest listens on %s, want %s", got, want)
	}
}

func testImage(t *testing.T, g *guest) {
	t.Helper()
	blocks := manual(t, "Container image")
	build, _, _ := strings.Cut(blocks[0], "\n")
	g.run(t, "cd /root/checkout; "+build)
	run, status, _ := strings.Cut(blocks[1], "\ndocker exec")
	g.run(t, run)
	defer g.run(t, "docker rm --force strandline")
	awaitHealthy(t, g, "strandline")
	g.run(t, "docker exec"+status)
	orders := localTopic(t, g, "127.0.0.1:9092")
	rebootWithLessMemory(t, g, orders, "strandline")
	stopCleanly(t, g, "strandline")

	t.Log("a directory of root is refused with the remedy")
	g.expect(t, "! docker run --rm --network none -v /new/dir:/var/lib/strandline strandline", "chown 65532:65532")
}

func testCompose(t *testing.T, g *guest) {
	t.Helper()
	const compose = "cd /root/checkout/docs/deploy; docker compose "
	blocks := manual(t, "Docker Compose")
	defer g.run(t, compose+"down --timeout 0")
	// The request is not repeated, because Compose returns only once the node is ready.
	g.run(t, "cd /root/checkout; "+blocks[0]+"curl -sSf 127.0.0.1:8092/readyz")
	token := g.run(t, "cd /root/checkout/docs/deploy; exec 2>/dev/null; "+blocks[1]+"echo $STRANDLINE_TOKEN")
	const request = "curl -sS -o /dev/null -w '%{http_code}' 127.0.0.1:8092/v1/topics"
	authorized := request + " -H 'Authorization: Bearer " + token + "'"
	g.expect(t, request, "401")
	g.expect(t, authorized, "200")
	wantOnlyLoopback(t, g, "8092", "9092")
	orders := localTopic(t, g, "127.0.0.1:9092")

	t.Log("new containers keep the secrets, and a node without its volume rebuilds from MinIO")
	g.run(t, compose+"down; docker volume rm strandline_data; docker compose up --wait")
	g.expect(t, authorized, "200")
	orders.verify(t)

	rebootWithLessMemory(t, g, orders, "strandline-strandline-1")
	stopCleanly(t, g, "strandline-strandline-1")
}

func testComposeCluster(t *testing.T, g *guest) {
	t.Helper()
	const (
		compose = "cd /root/checkout/docs/deploy; docker compose -f compose.cluster.yaml "
		first   = "strandline-cluster-node-1-1"
		second  = "strandline-cluster-node-2-1"
		third   = "strandline-cluster-node-3-1"
		token   = "0123456789abcdef0123456789abcdef"
		inSync  = "STRANDLINE_TOKEN=" + token + " /mnt/checkout/strandline cluster status --check"
	)
	g.run(t, "cd /root/checkout/docs/deploy; echo STRANDLINE_TOKEN="+token+" >>.env")
	g.run(t, compose+"up --wait")
	wantOnlyLoopback(t, g, "8092", "8093", "8094", "9092", "9093", "9094")
	orders := localTopic(t, g, "127.0.0.1:9092", "127.0.0.1:9093", "127.0.0.1:9094")

	t.Log("a client in another container reaches every node")
	g.run(t, "docker run --rm --network strandline-cluster_default strandline-cluster-node-1 "+
		"bench produce --brokers node-1:19092 --create --partitions 3 --records 100")

	t.Log("writes continue after a node is killed")
	stop := orders.produce(t, 6)
	orders.awaitAcks(t, 10)
	g.run(t, "docker kill "+first)
	orders.awaitAcks(t, 50)
	stop()
	orders.verify(t)
	g.run(t, "docker start "+first)
	g.awaitScript(t, inSync)

	t.Log("writes continue after another is stopped")
	stopCleanly(t, g, second)
	orders.write(t)
	g.run(t, "docker start "+second)

	rebootWithLessMemory(t, g, orders, first, second, third)
	g.awaitScript(t, inSync)
}
