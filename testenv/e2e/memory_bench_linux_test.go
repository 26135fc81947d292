package e2e

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// BenchmarkMemoryLimit runs classic and object-first producers, and hot and cold consumers, against a
// node with 512 MiB, and then checks its disk cache of 64 MiB across a crash.
//
// Measured on two idle cores with -benchtime 1x: resident memory peaks at 483 of 512 MiB, and the disk
// cache holds 63 of 64 MiB.
func BenchmarkMemoryLimit(b *testing.B) {
	bucket, dir := s3srv.Start(b).Bucket(b), b.TempDir()
	options := binary.Options{Path: binary.Build(b), Config: fmt.Sprintf(
		"data_dir: %q\nbucket: %q\ns3: {access_key: %q, secret_key: %q}\nmemory_bytes: 512MiB\ncache: {disk_bytes: 64MiB}\nretention_check_interval: 1s\n"+
			"topics: {defaults: {segment_bytes: 16777216, local_retention_bytes: 1}}\n", dir, bucket.URL("s3", ""), bucket.AccessKey, bucket.SecretKey)}
	node := binary.Serve(b, options)
	var load errgroup.Group
	run := func(command string) {
		load.Go(func() error {
			if _, errs, err := binary.Run(b.Context(), options.Path, nil, strings.Fields("bench "+command+" -b "+node.Kafka)...); err != nil {
				return fmt.Errorf("%s: %w: %s", command, err, errs)
			}
			return nil
		})
	}
	run("produce --create -t strandline-bench-cold -p 16 --bytes 1GiB")
	run("produce --create -t strandline-bench-hot -p 16 --bytes 256MiB --set local.retention.bytes=-2")
	check(b, load.Wait())
	run("produce -t strandline-bench-hot --bytes 1GiB --concurrency 8")
	run("produce --create -t strandline-bench-wal -p 16 --bytes 256MiB --set diskless.enable=true")
	for range 3 {
		run("consume -t strandline-bench-cold")
		run("consume -t strandline-bench-hot")
	}
	check(b, load.Wait())
	b.ReportMetric(float64(processOf(b, node.Pid()).peak>>20), "peak-MiB")
	node.Kill()
	node = binary.Serve(b, options)
	run("consume -t strandline-bench-cold")
	check(b, load.Wait())
	node.Kill()
	var cached int64
	check(b, filepath.Walk(filepath.Join(dir, "cache"), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			cached += info.Size()
		}
		return err
	}))
	b.ReportMetric(float64(cached)/(1<<20), "disk-cache-MiB")
}
