package multinode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// fill writes records round-robin to the three partitions of a topic, without compression.
func (r *rig) fill(topic string, n int, record func(i int) (key, value string)) {
	c := r.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(200_000))
	defer c.Close()
	var failed sync.Once
	for i := range n {
		key, value := record(i)
		rec := &kgo.Record{Topic: topic, Partition: int32(i % 3), Key: []byte(key), Value: []byte(value)}
		c.Produce(r.t.Context(), rec, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.Do(func() { r.t.Error(err) })
			}
		})
	}
	r.must(c.Flush(r.t.Context()))
}

// startSlowPolicy makes every node match a regular expression in WebAssembly for minutes.
func (r *rig) startSlowPolicy(at string) {
	root, example := r.t.TempDir(), filepath.Join("plugins", "examples", "mask-emails", "go")
	for _, part := range []string{example, filepath.Join("plugins", "sdk")} {
		r.must(os.CopyFS(filepath.Join(root, part), os.DirFS(filepath.Join("..", "..", part))))
	}
	module := "module github.com/strandline-io/strandline\n\ngo 1.24\n"
	r.must(os.WriteFile(filepath.Join(root, "go.mod"), []byte(module), 0o600))
	r.cli("policy", "build", filepath.Join(root, example))
	built, _ := filepath.Glob(filepath.Join(root, example, "*.wasm"))
	r.cli("policy", "push", built[0], "--admin", at)
	r.create("slow", spread(), "cleanup.policy=compact", "strandline.compaction.policy=mask-emails")
	var fields strings.Builder
	for i := range 30 {
		fmt.Fprintf(&fields, `"f%d":%d,`, i, i)
	}
	r.fill("slow", 1_500_000, func(i int) (string, string) { return fmt.Sprint(i), "{" + fields.String() + `"id":0}` })
	r.cli("topic", "roll", "slow", "--admin", at)
	r.eventually(r.slowPassesRun)
}

func (r *rig) slowPassesRun() error {
	for p := range int32(3) {
		if s, err := r.admin(1).Compaction(r.ctx(), "slow", p); err != nil || s.State != "deciding" {
			return fmt.Errorf("slow/%d: %+v, %w", p, s, err)
		}
	}
	return nil
}

// TestEraseOnABusyCluster erases a million keys from an object-first topic on MinIO, with default
// settings, while another topic runs a slow policy, one node is drained and another restarts.
func TestEraseOnABusyCluster(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("takes minutes and needs minio on PATH: run make soak")
	}
	const keys = 1_000_000
	r, minio := newRig(t), s3srv.StartProduct(t, s3srv.MinIO)
	bucket := minio.Bucket(t)
	r.direct, r.env = true, []string{
		"STRANDLINE_BUCKET=" + bucket.URL("s3", ""), "STRANDLINE_CLUSTER_LISTEN=127.0.0.1:0",
		"STRANDLINE_S3_ACCESS_KEY=" + bucket.AccessKey, "STRANDLINE_S3_SECRET_KEY=" + bucket.SecretKey,
	}
	r.start(1, 2, 3)
	at := r.nodes[1].Admin
	r.create("events", spread(), "diskless.enable=true")
	var list bytes.Buffer
	r.fill("events", 2*keys, func(i int) (string, string) {
		if i%2 == 1 {
			return fmt.Sprint("kept-", i), "a kept value"
		}
		fmt.Fprintln(&list, "customer", i)
		return fmt.Sprint("customer ", i), "an erased value"
	})
	file := filepath.Join(t.TempDir(), "keys")
	r.must(os.WriteFile(file, list.Bytes(), 0o600))
	r.startSlowPolicy(at)

	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	var out, progress string
	var failed error
	var command sync.WaitGroup
	defer command.Wait()
	command.Go(func() {
		out, progress, failed = binary.Run(ctx, binary.Build(t), r.env,
			"topic", "erase", "events", "--keys-file", file, "--yes", "--wait", "--admin", at)
	})
	r.eventually(func() error {
		if all, err := r.admin(1).Erases(ctx, "events"); len(all) == 0 || all[0].State != client.EraseRewriting {
			return fmt.Errorf("the requests are %+v: %w", all, err)
		}
		return nil
	})
	r.must(r.slowPassesRun())
	r.cli("cluster", "drain", "2", "--admin", at)
	r.stop(3)
	r.start(3)
	command.Wait()
	t.Log(progress, out)
	if failed != nil || !strings.Contains(out, "is complete") {
		t.Fatal(failed)
	}

	// MinIO keeps the files of deleted objects for some minutes, which the manual states.
	r.must(os.RemoveAll(filepath.Join(minio.Dir(), "data", ".minio.sys", "tmp", ".trash")))
	r.nodes[4].dir = minio.Dir()
	for id := range int32(4) {
		if r.storedOn(id+1, "an erased value") || r.storedOn(id+1, "customer 1") {
			t.Errorf("%s holds an erased record", r.nodes[id+1].dir)
		}
	}
	if !r.storedOn(4, "a kept value") {
		t.Error("the search does not find the kept records in the bucket")
	}
	kept, err := r.admin(1).StartErase(ctx, "events", strings.NewReader("kept-"),
		client.EraseOptions{Prefix: true, DryRun: true})
	if err != nil || kept.Records != keys {
		t.Errorf("%d records are left, want %d: %v", kept.Records, keys, err)
	}
}

// storedOn reports whether a file in a node's data directory contains text.
func (r *rig) storedOn(id int32, text string) (found bool) {
	r.must(filepath.WalkDir(r.nodes[id].dir, func(name string, e fs.DirEntry, err error) error {
		var content []byte
		if err == nil && e.Type().IsRegular() {
			content, err = os.ReadFile(name)
		}
		found = found || bytes.Contains(content, []byte(text))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
	return found
}
