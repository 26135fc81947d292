package relay

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// fill gives every field its own value, so that a field that the layout omits fails the round trip.
func fill(v reflect.Value, next *int64) {
	*next++
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(*next, *next).UTC()))
	case v.CanInt():
		v.SetInt(-*next)
	case v.CanUint():
		v.SetUint(uint64(*next))
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), next)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case kind == reflect.Array, kind == reflect.Struct:
		for _, part := range parts(v) {
			fill(part, next)
		}
	default:
		panic(v.Type())
	}
}

func parts(v reflect.Value) (out []reflect.Value) {
	if v.Kind() == reflect.Struct {
		for _, field := range v.Fields() {
			out = append(out, field)
		}
		return out
	}
	for _, element := range v.Seq2() {
		out = append(out, element)
	}
	return out
}

func samples() (*request, *response) {
	a := answer{query: 1, version: 1 << 63, kind: tiers.NotLeader, failure: "not the leader"}
	fill(reflect.ValueOf(&a.Location).Elem(), new(int64))
	q := query{tiers.PartitionID{Topic: tiers.TopicID{1}, Index: 2}, 3, 4, tiers.NoEpoch, 1<<64 - 1}
	return &request{partition.ReadCommitted, time.Second, 1 << 20, true, false, true, []query{q, {}}},
		&response{[]answer{a, {}}, 7}
}

func TestMessagesSurviveTheWire(t *testing.T) {
	req, resp := samples()
	var gotReq request
	if err := decode(encode(req.layout), gotReq.layout); err != nil || !reflect.DeepEqual(&gotReq, req) {
		t.Errorf("got %+v, %v, want %+v", gotReq, err, req)
	}
	data := encode(resp.layout)
	frame := append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...)
	if got, err := readResponse(bytes.NewReader(frame), 2); err != nil || !reflect.DeepEqual(&got, resp) {
		t.Errorf("got %+v, %v, want %+v", got, err, resp)
	}
	if _, err := readResponse(bytes.NewReader(frame), 1); err == nil {
		t.Error("an answer to a query that was not sent is accepted")
	}
	for n := range len(frame) {
		if _, err := readResponse(bytes.NewReader(frame[:n]), 2); err == nil {
			t.Fatalf("the first %d of %d bytes are accepted", n, len(frame))
		}
	}
}

func FuzzDecode(f *testing.F) {
	req, resp := samples()
	f.Add(encode(req.layout))
	f.Add(encode(resp.layout))
	f.Fuzz(func(t *testing.T, data []byte) {
		var req, reqAgain request
		if decode(data, req.layout) == nil {
			if err := decode(encode(req.layout), reqAgain.layout); err != nil || !reflect.DeepEqual(req, reqAgain) {
				t.Errorf("%+v became %+v, %v", req, reqAgain, err)
			}
		}
		var resp, respAgain response
		if decode(data, resp.layout) == nil {
			if err := decode(encode(resp.layout), respAgain.layout); err != nil || !reflect.DeepEqual(resp, respAgain) {
				t.Errorf("%+v became %+v, %v", resp, respAgain, err)
			}
		}
	})
}
