package kafka

import (
	"fmt"
	"net"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// TestEveryAdvertisedVersionIsServed calls every API in every advertised version.
func TestEveryAdvertisedVersionIsServed(t *testing.T) {
	for _, a := range apis() {
		for v := a.min; v <= a.max; v++ {
			t.Run(fmt.Sprintf("%s/v%d", apiName(a.key), v), func(t *testing.T) {
				r := newRig(t, Limits{})
				defer r.stop()
				topic := r.node.create(t, "known", 1)
				r.node.log(t, "known", 0).fill(t, 2, 10)
				r.live()
				c := r.tcp()
				defer c.nc.Close()
				for _, req := range samples(t, a.key, v, topic.ID) {
					c.do(req)
				}
			})
		}
	}
}

// TestT3NoListIsNull walks the responses before they are encoded, since kmsg
// writes a nil slice as null where the protocol allows it, at which Java clients
// die. It cannot be seen in all responses once they are decoded again.
func TestT3NoListIsNull(t *testing.T) {
	for _, a := range apis() {
		if a.key == keyFetch {
			continue // has an encoder of its own: TestT3FetchNulls
		}
		for v := a.min; v <= a.max; v++ {
			r := newRig(t, Limits{})
			topic := r.node.create(t, "known", 1)
			r.node.log(t, "known", 0).fill(t, 2, 10)
			r.live()
			here, there := net.Pipe()
			c := r.srv.newConn(there, r.at)
			for _, req := range samples(t, a.key, v, topic.ID) {
				ans := a.serve(r.srv, &call{ctx: t.Context(), gone: t.Context(), conn: c, version: v, req: req})
				if ans.complete != nil {
					ans = ans.complete()
				}
				if null := nilIn(reflect.ValueOf(ans.resp).Elem(), ans.resp, ""); null != "" {
					t.Errorf("%s v%d: %s is null", apiName(a.key), v, null)
				}
			}
			_, _ = here.Close(), there.Close()
			r.stop()
		}
	}
}

// TestT3FetchNulls: read_uncommitted has no list of aborted transactions, which
// is null; read_committed always has one. Records are never null.
func TestT3FetchNulls(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	topic := r.node.create(t, "known", 1)
	c := r.pipe()
	defer c.nc.Close()
	for v := int16(4); v <= 18; v++ {
		for level := range int8(2) {
			for _, index := range []int32{0, 9} {
				req := fetchOf(v, wanted{name: "known", id: topic.ID, index: index})
				req.IsolationLevel, req.MaxWaitMillis = level, 0
				p := roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0]
				if (p.AbortedTransactions == nil) != (level == 0) || p.RecordBatches == nil {
					t.Errorf("v%d level %d index %d: aborted %v, records %v", v, level, index, p.AbortedTransactions, p.RecordBatches)
				}
			}
		}
	}
}

// nilIn finds a nil slice in v: the path to it, "" if there is none.
func nilIn(v reflect.Value, resp kmsg.Response, path string) string {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			if name == "UnknownTags" || absent(resp, path+"."+name) {
				continue
			}
			if p := nilIn(v.Field(i), resp, path+"."+name); p != "" {
				return p
			}
		}
	case reflect.Slice:
		if v.IsNil() {
			return path
		}
		for i := range v.Len() {
			if p := nilIn(v.Index(i), resp, path); p != "" {
				return p
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return nilIn(v.Elem(), resp, path)
		}
	default:
	}
	return ""
}

// absent reports which lists a version does not encode, or encodes as tagged fields, which are
// omitted when empty.
func absent(resp kmsg.Response, path string) bool {
	if resp.Key() == 24 && path == ".Transactions" { // since v4
		return true
	}
	v := resp.GetVersion()
	switch fmt.Sprint(resp.Key(), path) {
	case "0.Topics.Partitions.ErrorRecords":
		return v < 8
	case "0.Brokers", "18.SupportedFeatures", "18.FinalizedFeatures":
		return true
	case "2.Topics.Partitions.OldStyleOffsets":
		return v != 0
	case "3.Topics.Partitions.OfflineReplicas":
		return v < 5
	case "9.Topics":
		return v >= 8
	case "9.Groups":
		return v < 8
	case "10.Coordinators":
		return v < 4
	case "13.Members":
		return v < 3
	case "19.Topics.Configs":
		return v < 5
	case "32.Resources.Configs.ConfigSynonyms":
		return v < 1
	}
	return false
}

// TestT1ProduceIsAdvertisedFromZero: librdkafka before 2.11.1 sends everything
// uncompressed if it is not.
func TestT1ProduceIsAdvertisedFromZero(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	c := r.pipe()
	defer c.nc.Close()
	req := kmsg.NewPtrApiVersionsRequest()
	resp := roundTrip[*kmsg.ApiVersionsResponse](c, req)
	for _, k := range resp.ApiKeys {
		if k.ApiKey == keyProduce && k.MinVersion != 0 {
			t.Fatalf("Produce is advertised from %d", k.MinVersion)
		}
	}
	for v := range int16(3) {
		p := produceOf(1, "known", 0, makeBatch(t, 1, 1))
		p.Version = v
		if code := roundTrip[*kmsg.ProduceResponse](c, p).Topics[0].Partitions[0].ErrorCode; code != 43 {
			t.Errorf("Produce v%d: code %d, want UNSUPPORTED_FOR_MESSAGE_FORMAT (43)", v, code)
		}
	}
	if n := len(r.node.log(t, "known", 0).appended); n != 0 {
		t.Errorf("%d batches were appended", n)
	}
}

// TestT5OnlyWhatIsServedIsAdvertised: every API has a version range, no unsupported API is listed,
// and old clients find a version of the APIs that they need first.
func TestT5OnlyWhatIsServedIsAdvertised(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	got := map[int16][2]int16{}
	for _, k := range roundTrip[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
		if k.MinVersion < 0 || k.MaxVersion < k.MinVersion {
			t.Errorf("API %d has range %d-%d", k.ApiKey, k.MinVersion, k.MaxVersion)
		}
		got[k.ApiKey] = [2]int16{k.MinVersion, k.MaxVersion}
	}
	want := map[int16][2]int16{
		0: {0, 13}, 1: {4, 18}, 2: {0, 11}, 3: {0, 13}, 8: {0, 10}, 9: {0, 10}, 10: {0, 6}, 11: {0, 9}, 12: {0, 4}, 13: {0, 5}, 14: {0, 5}, 15: {0, 6}, 16: {0, 5}, 17: {0, 1}, 18: {0, 5}, 19: {0, 7}, 20: {0, 6},
		21: {0, 2}, 22: {0, 5}, 23: {2, 4}, 29: {1, 3}, 30: {1, 3}, 31: {1, 3}, 32: {0, 4}, 33: {0, 2}, 34: {1, 2}, 35: {1, 5}, 36: {0, 2}, 37: {0, 3}, 42: {0, 3}, 43: {0, 2}, 44: {0, 1}, 45: {0, 1}, 46: {0, 0}, 47: {0, 0}, 48: {0, 1}, 50: {0, 0}, 51: {0, 0},
		49: {0, 1}, 60: {0, 2}, 68: {0, 1}, 69: {0, 1}, 74: {0, 1}, 75: {0, 0},
		24: {0, 3}, 25: {0, 4}, 26: {0, 5}, 27: {1, 2}, 28: {0, 6}, 61: {0, 0}, 65: {0, 0}, 66: {0, 2},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("advertised %v, want %v", got, want)
	}
}

// TestT7UnknownKeyOrVersionCloses: never a foreign body.
func TestT7UnknownKeyOrVersionCloses(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	for _, kv := range [][2]int16{{11, 10}, {1, 3}, {1, 19}, {0, 14}, {-1, 0}, {999, 0}, {2, -1}, {24, 4}} {
		c := r.pipe()
		b := []byte{0, 0, 0, 14, byte(kv[0] >> 8), byte(kv[0]), byte(kv[1] >> 8), byte(kv[1]), 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0}
		go func() { _, _ = c.nc.Write(b) }() // the server may close before it took everything
		c.closed()
	}
}

func TestT7UnknownApiVersionsVersionGetsV0(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	c := r.pipe()
	defer c.nc.Close()
	for _, v := range []int16{6, 99, 32767, -1} {
		b := []byte{0, 0, 0, 10, 0, 18, byte(v >> 8), byte(v), 0, 0, 0, 7, 0xff, 0xff}
		if _, err := c.nc.Write(b); err != nil {
			t.Fatal(err)
		}
		corr, body, err := c.raw()
		if err != nil || corr != 7 {
			t.Fatalf("v%d: correlation id %d, error %v", v, corr, err)
		}
		resp := kmsg.NewPtrApiVersionsResponse()
		if err := resp.ReadFrom(body); err != nil {
			t.Fatalf("v%d: not a v0 body: %v", v, err)
		}
		if resp.ErrorCode != 35 || len(resp.ApiKeys) != 1 || resp.ApiKeys[0].ApiKey != 18 || resp.ApiKeys[0].MaxVersion != 5 {
			t.Errorf("v%d: %+v", v, resp)
		}
	}
	roundTrip[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest()) // the connection goes on
}

// TestEveryKindHasACode: the table is whole, and only Other is UNKNOWN_SERVER_ERROR.
func TestEveryKindHasACode(t *testing.T) {
	n := 0
	for k := tiers.Kind(0); k.String() != fmt.Sprintf("kind(%d)", uint8(k)); k++ {
		code, ok := codeOfKind(k)
		if !ok {
			t.Errorf("kind %q has no code", k)
		}
		if (code == codeUnknown) != (k == tiers.Other) {
			t.Errorf("kind %q has code %d", k, code)
		}
		if codeName(code) == "NONE" {
			t.Errorf("kind %q has code %d, which Kafka does not know", k, code)
		}
		n++
	}
	if n < 30 {
		t.Fatalf("only %d kinds were seen", n)
	}
	if _, ok := codeOfKind(tiers.Kind(n)); ok {
		t.Error("a kind that does not exist has a code")
	}
}
