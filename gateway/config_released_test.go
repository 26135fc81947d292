package gateway

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A program written against release 0.1.0 leaves every later field of Config zero.
func TestConfigOfTheFirstReleaseStillServes(t *testing.T) {
	released := strings.Fields(`NodeID NodeRack DataDir Bucket S3 Kafka Admin Topics Groups Policies DiskMinFree CopyWorkers
		BucketHedge Limits Prices CacheBytes CacheMetaBytes CacheDiskBytes CacheDir SnapshotInterval
		RetentionCheck DrainTimeout LogLevel LogFormat`)
	c := testConfig(t)
	c.Bucket = "memory:"
	v := reflect.ValueOf(&c).Elem()
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.IsExported() && !slices.Contains(released, f.Name) {
			v.FieldByIndex(f.Index).SetZero()
		}
	}
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	n := startNode(t, c, Deps{})
	produce(t, n, 0, 1)
	consume(t, n, 1)
}
