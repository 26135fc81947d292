package e2e

import (
	"os"
	"runtime/debug"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	adminclient "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote/s3"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// MinIO stores the claim, the journal and the snapshots, which are the objects that grow with the number
// of segments. The ten million objects of the segments themselves are generated.
func TestFiveMillionSegmentsOnMinIO(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("takes minutes and 6 GiB of memory; set STRANDLINE_SOAK=1")
	}
	testenv.Tool(t, "minio", "install minio-server from conda-forge")
	const partitions, segments = 5000, 5_000_000
	ctx, server := t.Context(), s3srv.StartProduct(t, s3srv.MinIO).Bucket(t)
	c := gateway.DefaultConfig()
	c.DataDir, c.Bucket, c.DrainTimeout = t.TempDir(), server.URL(s3wire.DriverS3, "p"), time.Hour
	c.Kafka.Listen, c.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	location, _, err := s3wire.ParseURL(c.Bucket)
	check(t, err)
	location.Credentials = s3wire.Credentials{AccessKey: server.AccessKey, SecretKey: server.SecretKey}
	driver, err := s3.Open(ctx, location)
	check(t, err)
	store, err := s3wire.Negotiate(ctx, driver)
	check(t, err)
	bucket := generate(t, store, partitions, segments)
	check(t, bucket.rebuild(ctx, c))
	debug.FreeOSMemory()

	node, err := gateway.Start(ctx, c, gateway.Deps{Bucket: bucket})
	check(t, err)
	node.Broker().Settle(ctx)
	if offline := node.Broker().Health().Offline; len(offline) > 0 {
		t.Errorf("%d partitions are offline, including %s", len(offline), offline[0])
	}
	_, err = adminclient.New(node.AdminAddr(), nil).CreateTopic(ctx, adminclient.NewTopic{Name: "added"})
	check(t, err)
	check(t, node.Broker().Snapshot(ctx))
	check(t, node.Stop(ctx))

	state, report, err := control.ReadJournal(ctx, bucket)
	if err != nil || len(state.Segments) != segments || len(state.Topics) != partitions/100+1 || len(report.Damaged) > 0 {
		t.Fatalf("the last snapshot has %d topics and %d segments: %v, %v",
			len(state.Topics), len(state.Segments), report.Damaged, err)
	}
}
