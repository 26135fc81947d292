package script

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// roundTrip sends one request to the node over a new connection. An error means that no response
// arrived.
func roundTrip[R kmsg.Response](w *World, version int16, req kmsg.Request) (resp R, err error) {
	n := w.machine.node
	if n == nil {
		return resp, errors.New("the node is down")
	}
	nc, err := w.machine.clients.Dial(w.t.Context(), n.KafkaAddr())
	if err != nil {
		return resp, err
	}
	defer func() { _ = nc.Close() }() // the exchange is over
	req.SetVersion(version)
	if _, err := nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return resp, err
	}
	size := make([]byte, 4)
	if _, err := io.ReadFull(nc, size); err != nil {
		return resp, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(nc, body); err != nil {
		return resp, err
	}
	resp, ok := req.ResponseKind().(R)
	if !ok {
		return resp, fmt.Errorf("the response has type %T", req.ResponseKind())
	}
	head := 4
	if resp.IsFlexible() {
		head++ // no tags
	}
	return resp, resp.ReadFrom(body[head:])
}

// errorForCode returns the error for a Kafka error code, or nil for 0.
func errorForCode(code int16) error {
	if code == 0 {
		return nil
	}
	return kerr.ErrorForCode(code)
}

// errorText formats an error as scripts write it: Kafka's code and name, or the error's kind.
func errorText(err error) string {
	var e *kerr.Error
	switch {
	case err == nil:
		return ""
	case errors.As(err, &e):
		return fmt.Sprintf("%d %s", e.Code, e.Message)
	case tiers.KindOf(err) != tiers.Other:
		return tiers.KindOf(err).String()
	}
	return err.Error()
}
