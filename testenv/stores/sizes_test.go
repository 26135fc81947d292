package stores

import (
	"archive/zip"
	"bufio"
	"context"
	"crypto/rand"
	varint "encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
	"github.com/strandline-io/strandline/wasm"
)

// TestSizes stores each of the largest things that the manual allows on MinIO, and reads it back after
// the node has lost its disk.
func TestSizes(t *testing.T) {
	soak := os.Getenv("STRANDLINE_SOAK") != ""
	if !soak && os.Getenv("STRANDLINE_TEST_STORES") == "" {
		t.Skip("needs minio on PATH: run make stores")
	}
	testenv.Tool(t, "minio", "install minio-server from conda-forge")
	if !soak {
		t.Parallel()
	}
	for _, c := range []struct {
		name string
		slow bool
		test func(*testing.T, store)
	}{
		{"keys beyond a conditional write", false, func(t *testing.T, s store) { t.Helper(); s.testKeys(t, 16_383) }},
		{"ten million keys", true, func(t *testing.T, s store) { t.Helper(); s.testKeys(t, 10_000_000) }},
		{"policy module", true, testLargestModule},
		{"segment", true, testLargestSegment},
		{"batch", true, testLargestBatch},
		{"import call", true, testLargestImportCall},
		{"transaction", true, testLargestTransaction},
		{"snapshot parts", true, testLargestSnapshotParts},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.slow && !soak {
				t.Skip("set STRANDLINE_SOAK=1")
			}
			c.test(t, store{s3srv.StartProduct(t, s3srv.MinIO).Bucket(t), s3srv.MinIO, s3wire.DriverS3})
		})
	}
}

// node is the program on a store, with the default limits.
type node struct {
	*binary.Process
	t       *testing.T
	options binary.Options
	data    string
}

func (s store) start(t *testing.T) *node {
	t.Helper()
	n := &node{t: t, data: t.TempDir() + "/data"}
	n.options = binary.Options{Path: binary.Build(t), Env: s.env(), Config: fmt.Sprintf(
		"data_dir: %q\nbucket: %q\nauto_rebuild: true\nclaim_lease: 12s\n", n.data, s.URL(s.driver, "p"))}
	n.Process = binary.Serve(t, n.options)
	return n
}

func (n *node) loseDisk() {
	n.t.Helper()
	must(n.t, n.Stop(n.t.Context()))
	n.restartWithoutDisk()
}

func (n *node) restartWithoutDisk() {
	n.t.Helper()
	must(n.t, os.RemoveAll(n.data))
	n.Process = binary.Serve(n.t, n.options)
}

func (n *node) ctx() context.Context {
	ctx, cancel := context.WithTimeout(n.t.Context(), 10*time.Minute)
	n.t.Cleanup(cancel)
	return ctx
}

func (n *node) api() *client.Client { return client.New(n.Admin, nil) }

func (n *node) run(command string) string {
	n.t.Helper()
	out, errs, err := binary.Run(n.ctx(), n.options.Path, nil, append(strings.Fields(command), "--admin", n.Admin)...)
	if err != nil {
		n.t.Errorf("strandline %s: %v\n%s%s", command, err, out, errs)
	}
	return out
}

func (n *node) client(opts ...kgo.Opt) *kgo.Client {
	n.t.Helper()
	const requestLimit = 100 << 20 // kafka.max_request_bytes
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(n.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.BrokerMaxWriteBytes(requestLimit),
		kgo.BrokerMaxReadBytes(2*requestLimit), kgo.ProduceRequestTimeout(2*time.Minute))...)
	must(n.t, err)
	n.t.Cleanup(cl.Close)
	return cl
}

// consume passes the first count committed records of a topic to each.
func (n *node) consume(topic string, count int, each func(*kgo.Record)) {
	n.t.Helper()
	cl, ctx := n.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())), n.ctx()
	defer cl.Close()
	for count > 0 {
		fetches := cl.PollRecords(ctx, count)
		must(n.t, fetches.Err())
		fetches.EachRecord(each)
		count -= fetches.NumRecords()
	}
}

func (n *node) expect(topic string, want ...string) {
	n.t.Helper()
	var got []string
	n.consume(topic, len(want), func(r *kgo.Record) { got = append(got, fmt.Sprintf("%s=%s", r.Key, r.Value)) })
	if !slices.Equal(got, want) {
		n.t.Errorf("%s has the records %q, want %q", topic, got, want)
	}
}

func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	return b
}

// blankModule returns a policy that replaces the values of the keys in its data set with "gone".
func blankModule(t *testing.T) []byte {
	t.Helper()
	archive, err := zip.OpenReader("../released/testdata/0.3.0/node.zip")
	must(t, err)
	defer archive.Close()
	module, err := fs.ReadFile(archive, "blank.wasm")
	must(t, err)
	return module
}

// writeKeys returns a file with the keys [0,count).
func writeKeys(t *testing.T, count int) string {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "keys"))
	must(t, err)
	w := bufio.NewWriter(f)
	for i := range count {
		fmt.Fprintln(w, i)
	}
	must(t, w.Flush())
	must(t, f.Close())
	return f.Name()
}

func (s store) testKeys(t *testing.T, count int) {
	t.Helper()
	n, keys := s.start(t), writeKeys(t, count)
	last, other := fmt.Sprint(count-1), fmt.Sprint(count)
	for _, topic := range []string{"erased", "replaced"} {
		n.run("topic create --set file.delete.delay.ms=0 " + topic)
		for _, key := range []string{"0", last, other} {
			_, err := n.api().Produce(n.ctx(), topic, client.Record{Key: []byte(key), Value: []byte("v")})
			must(t, err)
		}
	}
	var pushed [2]string
	var pushes sync.WaitGroup
	for i := range pushed {
		pushes.Go(func() { pushed[i] = strings.TrimSpace(n.run("policy dataset push ids " + keys)) })
	}
	pushes.Wait()
	slices.Sort(pushed[:])
	for i, out := range pushed {
		if want := fmt.Sprintf("pushed ids@%d with %d keys", i+1, count); out != want {
			t.Errorf("a concurrent push printed %q, want %q", out, want)
		}
	}
	module, err := n.api().PushPolicy(n.ctx(), blankModule(t), "", false)
	if err != nil || module.PushedAt.IsZero() {
		t.Fatalf("pushed %+v, %v", module, err)
	}
	if out := n.run("topic erase erased --dry-run --keys-file " + keys); !strings.Contains(out, "2 records") {
		t.Errorf("the dry run printed %q", out)
	}
	n.run("topic erase erased --yes --wait --keys-file " + keys)

	n.loseDisk()
	n.expect("erased", other+"=v")
	n.run("policy activate replaced blank --dataset ids --uncompacted --yes")
	n.run("topic compact replaced")
	n.expect("replaced", "0=gone", last+"=gone", other+"=v")
}

func testLargestModule(t *testing.T, s store) {
	t.Helper()
	n, module := s.start(t), blankModule(t)
	const header = 1 + 4 // a custom section's ID, and a length of this size in LEB128
	section := append([]byte("\x03pad"), noise(wasm.MaxModule-len(module)-header-4)...)
	module = append(varint.AppendUvarint(append(module, 0), uint64(len(section))), section...)
	if len(module) != wasm.MaxModule {
		t.Fatalf("the module has %d bytes", len(module))
	}
	_, err := n.api().PushPolicy(n.ctx(), module, "", false)
	must(t, err)
	n.run("topic create t")
	_, err = n.api().Produce(n.ctx(), "t", client.Record{Key: []byte("0")}, client.Record{Key: []byte("1")})
	must(t, err)
	_, err = n.api().Produce(n.ctx(), "t", client.Record{Key: []byte("0"), Value: []byte("v")})
	must(t, err)
	_, err = n.api().PushDataSet(n.ctx(), "ids", strings.NewReader("0\n"), "")
	must(t, err)

	n.loseDisk()
	n.run("policy activate t blank --dataset ids --uncompacted --yes")
	n.run("topic compact t")
	n.expect("t", "0=", "1=", "0=gone")
}
