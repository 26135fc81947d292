package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	adminclient "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// BenchmarkRecoverPlan times `recover --dry-run` and `rebuild --dry-run` in turn, after the loss of a disk whose node
// had uploaded 1,000 segments to MinIO.
func BenchmarkRecoverPlan(b *testing.B) {
	segments := 1000
	if testing.Short() {
		segments = 20
	}
	ctx, bucket, c := b.Context(), s3srv.StartProduct(b, s3srv.MinIO).Bucket(b), gateway.DefaultConfig()
	b.Setenv("AWS_ACCESS_KEY_ID", bucket.AccessKey)
	b.Setenv("AWS_SECRET_ACCESS_KEY", bucket.SecretKey)
	c.DataDir, c.Bucket = b.TempDir(), bucket.URL("s3", "")
	c.Kafka.Listen, c.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	node, err := gateway.Start(ctx, c, gateway.Deps{})
	check(b, err)
	api := adminclient.New(node.AdminAddr(), nil)
	_, err = api.CreateTopic(ctx, adminclient.NewTopic{Name: "t"})
	check(b, err)
	for range segments {
		_, err := api.ProduceTo(ctx, "t", 0, adminclient.Record{Value: []byte("v")})
		check(b, err)
		check(b, api.Roll(ctx, "t", 0))
	}
	check(b, api.Copy(ctx, "t", 0, true))
	check(b, node.Stop(ctx))

	c.DataDir = b.TempDir()
	m := medians{}
	for range barRuns {
		began := time.Now()
		report, err := gateway.Rebuild(ctx, c, gateway.RebuildDeps{DryRun: true})
		check(b, err)
		m.add("rebuild-s", time.Since(began).Seconds())
		began = time.Now()
		plan, err := gateway.Recover(ctx, c, gateway.RecoverDeps{DryRun: true})
		check(b, err)
		m.add("recover-s", time.Since(began).Seconds())
		if !plan.Whole() || report.Partitions[0].Segments != segments || plan.Rebuild.Partitions[0].Segments != segments {
			b.Fatalf("want %d segments: %+v", segments, plan)
		}
	}
	m.report(b)
}

// BenchmarkRecoverMemory compares the peak memory of a rebuild with that of a recovery, after the loss of a disk
// whose node had uploaded a million segments. It also measures the examination of the recovered node.
func BenchmarkRecoverMemory(b *testing.B) {
	partitions, segments := 5000, 1_000_000
	if testing.Short() {
		partitions, segments = partitions/50, segments/50
	}
	for _, command := range []string{"rebuild", "recover"} {
		b.Run(fmt.Sprintf("%s/segments=%d", command, segments), func(b *testing.B) {
			ctx, bucket, c := b.Context(), generate(b, memory.New(), partitions, segments), gateway.DefaultConfig()
			c.DataDir, c.Bucket = b.TempDir(), "memory:"
			measure := func(metric string, run func() error) {
				resetPeak(b)
				check(b, run())
				b.ReportMetric(float64(processOf(b, os.Getpid()).peak>>20), metric)
			}
			recoverNode := func() error {
				plan, err := gateway.Recover(ctx, c, gateway.RecoverDeps{Bucket: bucket})
				if err == nil && !plan.Whole() {
					err = fmt.Errorf("the plan has losses: %v, %v", plan.Lost, plan.Missing)
				}
				return err
			}
			if command == "rebuild" {
				measure("peak-MiB", func() error { return bucket.rebuild(ctx, c) })
				return
			}
			measure("peak-MiB", recoverNode)
			measure("second-run-peak-MiB", recoverNode)
		})
	}
}
