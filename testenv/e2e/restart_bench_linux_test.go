package e2e

import (
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	adminclient "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

// BenchmarkRestart starts this program and release 0.2.0 in turns on one data directory with 5,000
// partitions and a million remote segments. It reports the median time until all partitions are open,
// and the median peak memory. The bucket has only the objects that a start reads.
func BenchmarkRestart(b *testing.B) {
	programs := []struct{ name, path string }{{"current", binary.Build(b)}, {"0.2.0", binary.Release(b, "0.2.0")}}
	partitions, segments := 5000, 1_000_000
	if testing.Short() {
		partitions, segments = partitions/50, segments/50
	}
	ctx, root, c := b.Context(), b.TempDir(), gateway.DefaultConfig()
	files, err := dir.Open(fsys.OS{}, root, dir.Options{})
	check(b, err)
	bucket := generate(b, files, partitions, segments)
	for _, id := range bucket.partitions {
		s := bucket.segment(id, bucket.perPartition-1)
		_, err := files.Put(ctx, remote.MetaKey(s), remote.BytesBody(bucket.meta(s)), remote.PutOptions{})
		check(b, err)
		_, err = files.Put(ctx, remote.SegmentKey(s), remote.BytesBody(make([]byte, s.Size)), remote.PutOptions{})
		check(b, err)
	}
	c.DataDir, c.Bucket = b.TempDir(), "dir:"+root
	check(b, bucket.rebuild(ctx, c))
	debug.FreeOSMemory()

	config := fmt.Sprintf("data_dir: %s\nbucket: %s\ndrain_timeout: 10m\n", c.DataDir, c.Bucket)
	timeStart(b, programs[0].path, config) // creates the local logs
	const runs = 3
	var seconds, peaks [2][]float64
	for range runs {
		for i, program := range programs {
			took, peak := timeStart(b, program.path, config)
			seconds[i], peaks[i] = append(seconds[i], took.Seconds()), append(peaks[i], float64(peak>>20))
		}
	}
	for i, program := range programs {
		slices.Sort(seconds[i])
		slices.Sort(peaks[i])
		b.ReportMetric(seconds[i][runs/2], program.name+"-start-s")
		b.ReportMetric(peaks[i][runs/2], program.name+"-peak-MiB")
	}
}

// timeStart runs a program until it is ready, and returns how long that took and its peak memory.
func timeStart(b *testing.B, path, config string) (took time.Duration, peak int64) {
	b.Helper()
	began := time.Now()
	p := binary.Serve(b, binary.Options{Path: path, Config: config})
	api := adminclient.New(p.Admin, nil)
	for tick := time.Tick(50 * time.Millisecond); ; <-tick {
		health, err := api.Ready(b.Context())
		check(b, err)
		if len(health.Warnings) > 0 {
			b.Fatal(health.Warnings[0])
		}
		if len(health.Reasons) == 0 {
			break
		}
	}
	took, peak = time.Since(began), processOf(b, p.Pid()).peak
	check(b, p.Stop(b.Context()))
	return took, peak
}
