package machine

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"syscall"
	"testing"
)

var (
	cuts      = flag.Int("cuts", 20, "the number of power cuts")
	killEvery = flag.Int("kill-every", 4, "without KVM, kill QEMU at every Nth cut, and cut only the disks at the others")
)

// workloads take turns to be interrupted.
var workloads = []struct {
	name       string
	partitions int
	inFlight   int
	settings   map[string]string
	metric     string // is above zero once the work that the cut is to interrupt is under way
}{
	{name: "one-partition", partitions: 1, inFlight: 8},
	{name: "many-partitions", partitions: 8, inFlight: 32},
	{
		name: "uploads", partitions: 1, inFlight: 16, metric: "strandline_copy_bytes_total",
		settings: map[string]string{"segment.bytes": "16384", "local.retention.bytes": "0"},
	},
	{
		name: "compaction", partitions: 1, inFlight: 16, metric: "strandline_compaction_removed_records_total",
		settings: map[string]string{
			"cleanup.policy": "compact", "segment.bytes": "8192", "min.cleanable.dirty.ratio": "0.01",
		},
	},
	{
		name: "object-first", partitions: 2, inFlight: 32, metric: "strandline_wal_written_bytes_total",
		settings: map[string]string{"diskless.enable": "true"},
	},
}

// poweredNode has its data directory and its bucket on a disk of its own.
type poweredNode struct {
	fileSystem, device string
	kafka, admin       string
	topics             []*topic // one for each workload
	unsynced           *topic
	lossyCuts          int // cuts at which unsynced lost records
}

// TestPowerCuts runs a node on ext4 and one on XFS in the same guest, so that each cut hits both.
func TestPowerCuts(t *testing.T) {
	g := newGuest(t, bare, "1G")
	g.shift = 1 // the nodes' timers then fire after fewer records
	nodes := []*poweredNode{
		{fileSystem: "ext4", device: g.addDisk(t, "mke2fs", "-q", "-t", "ext4")},
		{fileSystem: "xfs", device: g.addDisk(t, "mkfs.xfs", "-q")},
	}
	g.boot(t)
	for i, n := range nodes {
		n.kafka, n.admin = fmt.Sprint("127.0.0.1:", 9092+i), fmt.Sprint("127.0.0.1:", 8092+i)
		n.start(t, g)
		n.createTopics(t, g)
	}

	for cut := range *cuts {
		turn := cut % len(workloads)
		workload := workloads[turn]
		var producers []func()
		for _, n := range nodes {
			producers = append(producers, n.topics[turn].produce(t, workload.inFlight), n.unsynced.produce(t, 1))
		}
		for _, n := range nodes {
			n.topics[turn].awaitAcks(t, 50)
			if workload.metric != "" {
				n.awaitMetric(t, g, workload.metric)
			}
		}
		nodes[cut%2].topics[turn].awaitAcks(t, 1+rand.N(50))
		stopProducers := func() {
			for _, stop := range producers {
				stop()
			}
		}
		if hasKVM() || (cut+1)%*killEvery == 0 {
			g.cutPower()
			stopProducers()
			g.boot(t)
		} else {
			cutDisks(t, g, stopProducers)
		}

		for _, n := range nodes {
			n.start(t, g)
			n.topics[turn].verify(t)
			lost := len(n.unsynced.lost(t))
			n.lossyCuts += min(lost, 1)
			t.Logf("cut %d, %s, %s: all %d acknowledged records are accounted for, and strandline.ack=os lost %d",
				cut+1, n.fileSystem, workload.name, n.topics[turn].acknowledged(), lost)
		}
	}

	for _, n := range nodes {
		for _, p := range n.topics {
			p.verify(t)
		}
		if n.lossyCuts == 0 {
			t.Errorf("strandline.ack=os lost no record on %s, so the cuts prove nothing", n.fileSystem)
		}
		g.run(t, "/mnt/checkout/strandline status --check --admin "+n.admin)
	}
}

// cutDisks leaves the nodes' disks as a power cut does, but spares the emulator a boot. It freezes QEMU
// and copies the disks. Once the nodes are dead and the page cache is gone, it puts the copies back.
// The producers stop during the freeze, so that they see no later acknowledgement.
func cutDisks(t *testing.T, g *guest, stopProducers func()) {
	t.Helper()
	check(t, g.qemu.Process.Signal(syscall.SIGSTOP))
	_, err := syscall.Wait4(g.qemu.Process.Pid, nil, syscall.WUNTRACED, nil)
	check(t, err)
	stopProducers()
	for _, image := range g.spare {
		host(t, "cp", image, image+".cut")
	}
	check(t, g.qemu.Process.Signal(syscall.SIGCONT))

	g.run(t, `kill -KILL $(</srv/ext4.pid) $(</srv/xfs.pid)`)
	g.awaitScript(t, "umount --all --types xfs && umount /srv/ext4")
	for _, image := range g.spare {
		host(t, "cp", image+".cut", image)
	}
	g.run(t, "blockdev --flushbufs /dev/vd[cd]")
}

// start mounts the disk, which replays its journal, and waits until the node is ready.
func (n *poweredNode) start(t *testing.T, g *guest) {
	t.Helper()
	g.run(t, fmt.Sprintf(`# start the node on %[1]s
		mkdir -p /srv/%[1]s
		mount -t %[1]s %[2]s /srv/%[1]s
		cd /srv/%[1]s
		export GOGC=400 # collecting garbage would take much of the emulator's time
		read -r ready < <(exec /mnt/checkout/strandline serve --data-dir data --bucket dir:bucket \
			--kafka-listen %[3]s --admin-listen %[4]s --cleaner-check-interval 100ms \
			--retention-check-interval 1s --diskless-flush-interval 20ms 2>/tmp/%[1]s.log) ||
			{ cat /tmp/%[1]s.log; false; }
		echo $! >/srv/%[1]s.pid`, n.fileSystem, n.device, n.kafka, n.admin))
}

func (n *poweredNode) createTopics(t *testing.T, g *guest) {
	t.Helper()
	create := func(name string, partitions int, settings map[string]string) *topic {
		p := &topic{
			guest: g, brokers: []string{n.kafka},
			name: n.fileSystem + "-" + name, partitions: partitions, replicas: 1, settings: settings,
		}
		p.create(t)
		return p
	}
	for _, w := range workloads {
		n.topics = append(n.topics, create(w.name, w.partitions, w.settings))
	}
	n.unsynced = create("unsynced", 1, map[string]string{"strandline.ack": "os"})
}

func (n *poweredNode) awaitMetric(t *testing.T, g *guest, name string) {
	t.Helper()
	positive := regexp.MustCompile(`(?m)^` + name + `(\{.*\})? [1-9]`)
	g.await(t, name, func(ctx context.Context) error {
		metrics, err := g.get(ctx, "http://"+n.admin+"/metrics")
		if err == nil && !positive.MatchString(metrics) {
			return fmt.Errorf("it is zero on %s", n.fileSystem)
		}
		return err
	})
}
