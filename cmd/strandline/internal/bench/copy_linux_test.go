package bench

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

func TestMain(m *testing.M) { os.Exit(binary.Main(m.Run)) }

func generate(b *testing.B, c gateway.Config, segments, indexBytes int) {
	b.Helper()
	o := RebuildOptions{
		Work: b.TempDir(), Segments: segments, Partitions: 100, CompanionBytes: indexBytes, Known: 100,
		Log: hclog.NewNullLogger(),
	}
	bucket, err := gateway.OpenBucket(b.Context(), c)
	if err == nil {
		err = errors.Join(o.make(b.Context(), bucket), bucket.Close())
	}
	if err != nil {
		b.Fatal(err)
	}
}

// measure runs a program, and reports its duration and peak memory. The kernel's own figure for an ended
// child includes its parent's memory.
func measure(b *testing.B, name string, env []string, program string, args ...string) {
	b.Helper()
	cmd, began, done := exec.CommandContext(b.Context(), program, args...), time.Now(), make(chan error, 1)
	var out strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &out, &out
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	go func() { done <- cmd.Wait() }()
	var peakKiB float64
	for len(done) == 0 {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		_, peak, _ := strings.Cut(string(status), "VmHWM:")
		fmt.Sscan(peak, &peakKiB)
		time.Sleep(20 * time.Millisecond)
	}
	if err := <-done; err != nil {
		b.Fatalf("%s: %v\n%s", name, err, &out)
	}
	b.ReportMetric(time.Since(began).Seconds(), name+"-s")
	b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), name+"-cpu-s")
	b.ReportMetric(peakKiB/1024, name+"-MiB")
}

// BenchmarkBucketCopyOfManySegments copies and then moves 100,000 segments between two directories.
func BenchmarkBucketCopyOfManySegments(b *testing.B) {
	source, target, program := "dir:"+b.TempDir(), "dir:"+b.TempDir(), binary.Build(b)
	generate(b, gateway.Config{Bucket: source}, 100_000, 64)
	measure(b, "first", nil, program, "bucket", "copy", source, target)
	measure(b, "move", nil, program, "bucket", "copy", source, target, "--move")
}

// BenchmarkBucketCopyAgainstRclone copies 1,000 segments of 256 KiB within one MinIO, through the client.
func BenchmarkBucketCopyAgainstRclone(b *testing.B) {
	rclone := testenv.Tool(b, "rclone", "micromamba install rclone minio-server")
	store, program := s3srv.StartProduct(b, s3srv.MinIO).Bucket(b), binary.Build(b)
	c := gateway.Config{Bucket: store.URL("s3", "source")}
	c.S3.AccessKey, c.S3.SecretKey = store.AccessKey, store.SecretKey
	generate(b, c, 1000, 252<<10)
	env := []string{
		"AWS_ACCESS_KEY_ID=" + store.AccessKey, "AWS_SECRET_ACCESS_KEY=" + store.SecretKey, "HOME=" + b.TempDir(),
		"AWS_EC2_METADATA_DISABLED=true", "RCLONE_S3_ENV_AUTH=true", "RCLONE_S3_PROVIDER=Minio",
		"RCLONE_S3_ENDPOINT=" + store.Endpoint,
	}
	measure(b, "ours", env, program, "bucket", "copy", c.Bucket, store.URL("s3", "ours"))
	measure(b, "rclone", env, rclone, "copy", ":s3:"+store.Name+"/source", ":s3:"+store.Name+"/rclone",
		"--disable=copy", "--transfers=32", "--fast-list", "--s3-no-head", "--s3-no-check-bucket", "--use-server-modtime")
}
