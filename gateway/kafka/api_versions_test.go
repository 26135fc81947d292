package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestApiVersionsChecksTheSoftwareName(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	for name, code := range map[string]int16{
		"librdkafka": 0, "apache-kafka.java": 0, "a": 0, "": 42, "-a": 42, "a.": 42, "a b": 42, "ünder": 42,
	} {
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, name, "1.0"
		if got := roundTrip[*kmsg.ApiVersionsResponse](c, req).ErrorCode; got != code {
			t.Errorf("%q: code %d, want %d", name, got, code)
		}
	}
}

// TestApiVersionsChecksWhereTheClientIs (KIP-1242): a client that reached an unexpected node or
// cluster must bootstrap again.
func TestApiVersionsChecksWhereTheClientIs(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	here := r.node.Node()
	for name, w := range map[string]struct {
		cluster *string
		node    int32
		code    int16
	}{
		"neither":         {nil, -1, 0},
		"this one":        {new(here.Cluster), int32(here.ID), 0},
		"another cluster": {new("another"), int32(here.ID), 129},
		"another node":    {new(here.Cluster), 77, 129},
		"only a cluster":  {new(here.Cluster), -1, 42},
		"only a node":     {nil, int32(here.ID), 42},
	} {
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 5, "a", "1"
		req.ClusterID, req.NodeID = w.cluster, w.node
		if got := roundTrip[*kmsg.ApiVersionsResponse](c, req); got.ErrorCode != w.code || (len(got.ApiKeys) > 0) != (w.code == 0) {
			t.Errorf("%s: code %d and %d APIs, want code %d", name, got.ErrorCode, len(got.ApiKeys), w.code)
		}
	}
}

func TestApiVersionsReportsTheMetadataVersion(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, "a", "1"
	resp := roundTrip[*kmsg.ApiVersionsResponse](c, req)
	if f := resp.FinalizedFeatures; resp.FinalizedFeaturesEpoch < 0 || len(f) == 0 ||
		f[0].Name != "metadata.version" || f[0].MaxVersionLevel != 33 {
		t.Errorf("finalized in epoch %d: %+v", resp.FinalizedFeaturesEpoch, f)
	}
}
