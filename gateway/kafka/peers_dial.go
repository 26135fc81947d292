package kafka

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
)

// Dialer connects to the inter-node listeners of other nodes.
type Dialer struct {
	Trust    *Trust
	Epoch    int64 // epoch of this node's session, to which ISR membership is tied (KIP-903)
	MaxBytes int   // record bytes per response; 0: 10 MiB, as replica.fetch.response.max.bytes
	// Dial opens the connection. Nil selects TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

const (
	proofWithin = 10 * time.Second
	// keepIn is the largest buffer that a connection keeps between responses.
	keepIn = 16 << 20
)

// Connect returns a mutually authenticated connection to a node. The connection closes when ctx
// ends.
func (d Dialer) Connect(ctx context.Context, n control.NodeInfo) (replica.Leader, error) {
	p, err := d.connect(ctx, n)
	if err != nil {
		return nil, err
	}
	p.stop = context.AfterFunc(ctx, func() { drop(p.nc) })
	return p, nil
}

// Open returns a mutually authenticated connection for forwarded requests. The caller closes it.
func (d Dialer) Open(ctx context.Context, n control.NodeInfo) (net.Conn, error) {
	p, err := d.connect(ctx, n)
	if err != nil {
		return nil, err
	}
	_ = p.nc.SetDeadline(time.Time{}) // a broken connection fails on its first use
	return bufferedConn{p.nc, p.nc}, nil
}

func (d Dialer) connect(ctx context.Context, n control.NodeInfo) (*peer, error) {
	const op = "connect to node"
	p := &peer{d: d, to: n.ID, place: fmt.Sprintf("%d at %s", n.ID, n.Peer)}
	if d.MaxBytes <= 0 {
		p.d.MaxBytes = 10 << 20
	}
	if err := d.Trust.valid(); err != nil {
		return nil, tiers.E(tiers.InvalidConfig, op, p.place, "%w", err)
	}
	if n.Peer == "" {
		return nil, tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, op, fmt.Sprint(n.ID), "the node has not announced an inter-node address"))
	}
	dial := d.Dial
	if dial == nil {
		dial = dialTCP
	}
	within, cancel := context.WithTimeout(ctx, proofWithin)
	defer cancel()
	var err error
	if p.nc, err = dial(within, n.Peer); err != nil {
		return nil, tiers.E(tiers.Other, op, p.place, "%w", tiers.Unlabeled(tiers.TimedOut, err))
	}
	if err := p.prove(within); err != nil {
		drop(p.nc)
		return nil, tiers.E(tiers.Other, op, p.place, "%w", err)
	}
	return p, nil
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}

// peer is a connection to a leader. It is not safe for concurrent use, except for Amend, and is
// unusable after an error.
type peer struct {
	d     Dialer
	to    tiers.NodeID
	place string // identifies the node in errors
	nc    net.Conn
	stop  func() bool // detaches the connection from its context
	corr  int32
	out   []byte // the last request
	in    []byte // the last response; decoded values point into it

	session  int32       // the ID in the last response
	overlaps bool        // requests have overlapTag
	spare    chan []byte // buffers that KeepRecords has taken from in, and that are free again
}

func (p *peer) Close() error {
	p.stop()
	drop(p.nc)
	return nil
}

// prove authenticates both sides as nodes of the cluster.
func (p *peer) prove(ctx context.Context) error {
	trust := p.d.Trust
	if trust.Certificate != nil {
		secured := tls.Client(p.nc, trust.callerTLS(p.to))
		p.nc = secured
		return secured.HandshakeContext(ctx)
	}
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Version, handshake.Mechanism = 1, proofMechanism
	offer, err := callPeer[*kmsg.SASLHandshakeResponse](ctx, p, handshake)
	if err != nil {
		return err
	}
	if offer.ErrorCode != codeNone {
		return fmt.Errorf("the peer offers the SASL mechanisms %v, but this node uses %s", offer.SupportedMechanisms, proofMechanism)
	}
	g := greeting{from: trust.Node, to: p.to, nonce: newNonce(), cluster: trust.Cluster}
	reply, err := p.exchange(ctx, g.encode())
	if err != nil {
		return err
	}
	var response nonce
	if copy(response[:], reply) != len(response) || len(reply) != len(response) {
		return errors.New("the peer sent an invalid authentication nonce")
	}
	reply, err = p.exchange(ctx, trust.proof(caller, g, response))
	if err != nil {
		return err
	}
	if !trust.holds(reply, callee, g, response) {
		return errors.New("the peer failed to prove that it knows the cluster secret")
	}
	return nil
}

// exchange sends one message of the proof and returns the response.
func (p *peer) exchange(ctx context.Context, b []byte) ([]byte, error) {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 2, b
	resp, err := callPeer[*kmsg.SASLAuthenticateResponse](ctx, p, req)
	switch {
	case err != nil:
		return nil, err
	case resp.ErrorCode != codeNone && resp.ErrorMessage != nil:
		return nil, fmt.Errorf("the peer rejected this node: %s", *resp.ErrorMessage)
	case resp.ErrorCode != codeNone:
		return nil, fmt.Errorf("the peer rejected this node: %w", kerr.ErrorForCode(resp.ErrorCode))
	}
	return resp.SASLAuthBytes, nil
}

// callPeer sends a request of the proof and decodes the response.
func callPeer[R kmsg.Response](ctx context.Context, p *peer, req kmsg.Request) (resp R, err error) {
	resp, _ = req.ResponseKind().(R)
	body, err := p.call(ctx, req, maxProofBytes)
	if err == nil {
		err = resp.ReadFrom(body)
	}
	return resp, err
}

// call sends a request and returns the response body, limited to most bytes. The body is valid
// until the next call.
func (p *peer) call(ctx context.Context, req kmsg.Request, most int) ([]byte, error) {
	deadline, _ := ctx.Deadline() // zero: none
	if err := p.nc.SetDeadline(deadline); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = p.nc.SetDeadline(time.Unix(1, 0)) })()
	p.corr++
	p.out = appendRequest(p.out[:0], req, p.corr)
	if _, err := p.nc.Write(p.out); err != nil {
		return nil, err
	}
	body, err := p.read(stall.Reader(ctx, p.nc), most)
	if err != nil {
		return nil, err
	}
	if len(body) < 4 || int32(binary.BigEndian.Uint32(body)) != p.corr {
		return nil, errors.New("response has the wrong correlation ID")
	}
	body = body[4:]
	if req.IsFlexible() {
		var ok bool
		if body, ok = skipTags(body); !ok {
			return nil, errors.New("response has a malformed header")
		}
	}
	return body, nil
}

// appendRequest appends a complete request: the size, a header without a client ID, and the body.
func appendRequest(dst []byte, req kmsg.Request, corr int32) []byte {
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.Key()))
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.GetVersion()))
	dst = binary.BigEndian.AppendUint32(dst, uint32(corr))
	dst = append(dst, 0xff, 0xff)
	if req.IsFlexible() {
		dst = append(dst, 0)
	}
	dst = req.AppendTo(dst)
	binary.BigEndian.PutUint32(dst, uint32(len(dst)-4))
	return dst
}

// read reads one message. Its buffer grows as bytes arrive.
func (p *peer) read(r io.Reader, most int) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint32(size[:]))
	if n > most {
		return nil, fmt.Errorf("response of %d bytes exceeds the limit of %d", n, most)
	}
	if first := min(n, frameStep); cap(p.in) < first || cap(p.in) > keepIn {
		p.in = make([]byte, first)
	}
	p.in = p.in[:min(n, cap(p.in))]
	for have := 0; ; {
		if _, err := io.ReadFull(r, p.in[have:]); err != nil {
			return nil, err
		}
		if have = len(p.in); have == n {
			return p.in, nil
		}
		next := make([]byte, min(n, growth*have))
		copy(next, p.in)
		p.in = next
	}
}
