package kafka

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"math/big"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const testCluster = "strandline-test-clustr"

// secretOf is a node's trust; nodes of the same word trust each other.
func secretOf(node tiers.NodeID, word string) *Trust {
	return &Trust{Cluster: testCluster, Node: node, Secret: bytes.Repeat([]byte(word), minSecretBytes)}
}

// peerRig is node 1 with a listener for nodes.
type peerRig struct {
	*rig
	peers *listener
}

func newPeerRig(t *testing.T, trust *Trust) *peerRig {
	t.Helper()
	r := &peerRig{rig: newRig(t, Limits{FirstRequestTimeout: 10 * time.Second})}
	r.enforce() // ACLs deny every client but do not apply to peers
	var err error
	if r.peers, err = newListener(Listener{Name: "peers", Trust: trust}); err != nil {
		t.Fatal(err)
	}
	r.node.follow = func(_ context.Context, q replica.Request) []replica.Answer {
		return make([]replica.Answer, len(q.Fetches))
	}
	t.Cleanup(r.stop)
	return r
}

// dial connects to the listener for nodes; wrap may get between.
func (r *peerRig) dial(wrap func(net.Conn) net.Conn) func(context.Context, string) (net.Conn, error) {
	return func(context.Context, string) (net.Conn, error) {
		was := r.at
		r.at = r.peers
		defer func() { r.at = was }()
		nc := r.tcp().nc
		if wrap != nil {
			nc = wrap(nc)
		}
		return nc, nil
	}
}

func (r *peerRig) connect(trust *Trust, wrap func(net.Conn) net.Conn) (replica.Leader, error) {
	return Dialer{Trust: trust, Epoch: 7, Dial: r.dial(wrap)}.Connect(r.t.Context(), control.NodeInfo{ID: 1, Peer: "node-1:1"})
}

func (r *peerRig) mustConnect(trust *Trust) replica.Leader {
	r.t.Helper()
	l, err := r.connect(trust, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = l.Close() })
	return l
}

// TestNodesFollowOverTheWire: a replica's requests and a leader's responses arrive unchanged.
func TestNodesFollowOverTheWire(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	topics := []tiers.TopicID{{1}, {2}}
	var fs []replica.Fetch
	for i := range int32(8) {
		fs = append(fs, replica.Fetch{
			Partition: tiers.PartitionID{Topic: topics[i/4], Index: i % 4}, MaxBytes: 100 + int(i),
			At: partition.Position{Epoch: 5, Next: 40, FetchedEpoch: 3, HighWatermark: 30, LogStart: 10},
		})
	}
	want := []replica.Answer{
		{Records: []byte("records"), HighWatermark: 33, LogStart: 11},
		{HighWatermark: 30, LogStart: 10}, // nothing new
		{HighWatermark: 31, LogStart: 10},
		{Diverging: &partition.EpochEnd{Epoch: 2, End: 20}, HighWatermark: 30, LogStart: 10},
		{HighWatermark: 30, LogStart: 10},
		{Err: tiers.E(tiers.OffsetMoved, "", "", ""), Beyond: &partition.Beyond{LogStart: 1, LocalLogStart: 50, LogEnd: 60, Epoch: 4, EpochEnd: 55, Producers: []byte{}}},
		{Err: tiers.E(tiers.OffsetOutOfRange, "", "", ""), Beyond: &partition.Beyond{LogEnd: 9, Epoch: tiers.NoEpoch, EpochEnd: tiers.NoOffset, Producers: bytes.Repeat([]byte("p"), 500)}},
		{Err: tiers.E(tiers.FencedLeaderEpoch, "", "", "")},
	}
	r.node.follow = func(_ context.Context, q replica.Request) []replica.Answer {
		if q.From != (partition.Member{Node: 2, Epoch: 7}) || q.Wait != 300*time.Millisecond || q.MaxBytes != 10<<20 || !slices.Equal(q.Fetches, fs) {
			t.Errorf("the request is %+v", q)
		}
		return want
	}
	got, err := r.mustConnect(secretOf(2, "s")).Fetch(t.Context(), fs, 300*time.Millisecond)
	if err != nil || len(got) != len(want) {
		t.Fatal(len(got), err)
	}
	for i, a := range got {
		w := want[i]
		same := tiers.KindOf(a.Err) == tiers.KindOf(w.Err) && (a.Err == nil) == (w.Err == nil) && bytes.Equal(a.Records, w.Records) &&
			(a.Beyond == nil) == (w.Beyond == nil) && (a.Diverging == nil) == (w.Diverging == nil)
		same = same && (a.Beyond == nil || reflect.DeepEqual(*a.Beyond, *w.Beyond)) && (a.Diverging == nil || *a.Diverging == *w.Diverging)
		if !same || a.Err == nil && (a.HighWatermark != w.HighWatermark || a.LogStart != w.LogStart) {
			t.Errorf("partition %d: %+v, want %+v", i, a, w)
		}
	}
}

// TestUntrustedNodesAreRejected: a wrong secret, cluster or node ID is each rejected with its own
// message.
func TestUntrustedNodesAreRejected(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	elsewhere := secretOf(2, "s")
	elsewhere.Cluster = "another"
	for what, c := range map[string]struct {
		trust *Trust
		to    tiers.NodeID
		want  string
	}{
		"another secret":    {secretOf(2, "x"), 1, "different cluster secrets"},
		"another cluster":   {elsewhere, 1, "different clusters"},
		"another node":      {secretOf(2, "s"), 3, "has a different node ID"},
		"the same node":     {secretOf(1, "s"), 1, "the same id"},
		"too short to keep": {&Trust{Secret: []byte("short")}, 1, "at least 32 random bytes"},
	} {
		_, err := Dialer{Trust: c.trust, Dial: r.dial(nil)}.Connect(t.Context(), control.NodeInfo{ID: c.to, Peer: "x"})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := (Dialer{Trust: secretOf(2, "s")}).Connect(t.Context(), control.NodeInfo{ID: 1}); tiers.KindOf(err) != tiers.NotLeader {
		t.Errorf("a node without a listener for nodes: %v", err)
	}
}

// brokenConn fails every write, like a connection whose peer has gone away.
type brokenConn struct {
	net.Conn
	errno syscall.Errno
}

func (c brokenConn) Write([]byte) (int, error) { return 0, &net.OpError{Op: "write", Err: c.errno} }

func TestLostPeerIsNoAuthenticationFailure(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ECONNRESET, syscall.EPIPE} {
		for mechanism, want := range map[string]float64{proofMechanism: 0, "PLAIN": 1} {
			r := newPeerRig(t, secretOf(1, "s"))
			here, there := net.Pipe()
			r.srv.admit(brokenConn{there, errno}, r.peers)
			c := &client{t: t, nc: here}
			c.send(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
			c.closed()
			if got := counted(t, r.srv.metrics.protocol.WithLabelValues("peer")); got != want {
				t.Errorf("%s, then %v: got %v failures, want %v", mechanism, errno, got, want)
			}
		}
	}
}

// tape keeps what is written to a connection, one entry for each write, and may
// change what comes back.
type tape struct {
	net.Conn
	sent [][]byte
	edit func([]byte)
}

func (c *tape) Write(b []byte) (int, error) {
	c.sent = append(c.sent, bytes.Clone(b))
	return c.Conn.Write(b)
}

func (c *tape) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.edit != nil {
		c.edit(b[:n])
	}
	return n, err
}

// TestReplayedProofIsWorthNothing: a recorded handshake is replayed.
func TestReplayedProofIsWorthNothing(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	var received *tape
	l, err := r.connect(secretOf(2, "s"), func(nc net.Conn) net.Conn { received = &tape{Conn: nc}; return received })
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	nc, _ := r.dial(nil)(t.Context(), "")
	again := &client{t: t, nc: nc}
	for i, b := range received.sent {
		if _, err := nc.Write(b); err != nil {
			t.Fatal(err)
		}
		_, body, err := again.raw()
		if err != nil {
			t.Fatal(err)
		}
		if i < 2 {
			continue
		}
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		resp.Version = 2
		if err := resp.ReadFrom(body[1:]); err != nil || resp.ErrorCode != codeAuthenticationFailed || len(resp.SASLAuthBytes) > 0 {
			t.Fatalf("the old proof got the response %+v, %v", resp, err)
		}
	}
	again.closed()
}

// TestCalleeProvesItselfToo: one that sends the caller's own proof back, or anything
// else, is no node of the cluster.
func TestCalleeProvesItselfToo(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	for what, lie := range map[string]func(c *tape, b []byte){
		"echo": func(c *tape, b []byte) { copy(b[len(b)-9-32:], c.sent[2][len(c.sent[2])-1-32:]) },
		"zero": func(_ *tape, b []byte) { clear(b[len(b)-9-32 : len(b)-9]) },
	} {
		_, err := r.connect(secretOf(2, "s"), func(nc net.Conn) net.Conn {
			c := &tape{Conn: nc}
			c.edit = func(b []byte) {
				if len(c.sent) == 3 && len(b) > 41 {
					lie(c, b)
				}
			}
			return c
		})
		if err == nil || !strings.Contains(err.Error(), "failed to prove that it knows the cluster secret") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestNothingIsServedBeforeTheProof, and only fetches of the node itself after it.
func TestNothingIsServedBeforeTheProof(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	requested := []kmsg.Request{kmsg.NewPtrSASLAuthenticateRequest()}
	for _, a := range apis() {
		if a.key == keySASLHandshake {
			continue // it is how the proof begins
		}
		req := kmsg.RequestForKey(a.key)
		req.SetVersion(a.max)
		requested = append(requested, req)
	}
	for _, req := range requested {
		nc, _ := r.dial(nil)(t.Context(), "")
		c := &client{t: t, nc: nc}
		c.send(req)
		c.closed()
		p, err := r.connect(secretOf(2, "s"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if req.Key() == keyFetch {
			continue
		}
		after := &client{t: t, nc: p.(*peer).nc}
		after.send(req)
		after.closed()
	}
}

// TestForgedReplicaID: node 2 cannot fetch as node 3, and a client listener serves no
// replica fetches.
func TestForgedReplicaID(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	r.node.follow = func(context.Context, replica.Request) []replica.Answer { t.Error("it was served"); return nil }
	l := r.mustConnect(secretOf(2, "s")).(*peer)
	l.d.Trust = secretOf(3, "s")
	_, err := l.Fetch(t.Context(), []replica.Fetch{{Partition: tiers.PartitionID{Topic: tiers.TopicID{1}}}}, 0)
	if err == nil || !strings.Contains(err.Error(), "CLUSTER_AUTHORIZATION_FAILED") {
		t.Errorf("node 2 fetches as node 3: %v", err)
	}
	r.node.create(t, "known", 1)
	req := fetchOf(peerFetch, wanted{id: r.node.topics["known"].ID})
	req.ReplicaState.ID = 2
	if resp := roundTrip[*kmsg.FetchResponse](r.tcp(), req); resp.ErrorCode != codeClusterAuthorization || len(resp.Topics) > 0 {
		t.Errorf("a replica among clients: %+v", resp)
	}
}

// TestNewConnectionOfANodeEndsTheOldOne: the pending fetch of a node's previous process is
// released.
func TestNewConnectionOfANodeEndsTheOldOne(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	var waits sync.WaitGroup
	waits.Add(1)
	r.node.follow = func(ctx context.Context, q replica.Request) []replica.Answer {
		waits.Done()
		<-ctx.Done()
		return make([]replica.Answer, len(q.Fetches))
	}
	old := r.mustConnect(secretOf(2, "s"))
	ended := make(chan error, 1)
	go func() {
		_, err := old.Fetch(t.Context(), make([]replica.Fetch, 1), 30*time.Second)
		ended <- err
	}()
	waits.Wait()
	r.mustConnect(secretOf(3, "s"))
	select {
	case err := <-ended:
		t.Fatalf("node 3 ends the connection of node 2: %v", err)
	default:
	}
	r.mustConnect(secretOf(2, "s"))
	if err := <-ended; err == nil {
		t.Error("the old connection got a response")
	}
}

// TestNodesAreNotSlowedDown: a partition that fails again and again, as it does while its
// leader opens it, holds up none of the others.
func TestNodesAreNotSlowedDown(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	r.node.follow = func(context.Context, replica.Request) []replica.Answer {
		return []replica.Answer{{Err: tiers.E(tiers.NotLeader, "", "", "")}}
	}
	l := r.mustConnect(secretOf(2, "s"))
	for range 3 * failuresAtOnce {
		if _, err := l.Fetch(t.Context(), make([]replica.Fetch, 1), 0); err != nil {
			t.Fatal(err)
		}
		if slow := counted(t, r.srv.metrics.throttled); slow > 0 {
			t.Fatalf("a node had to wait for %v s", slow)
		}
	}
}

// TestStopRespondsToWaitingReplicas, with what there is.
func TestStopRespondsToWaitingReplicas(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	waits := make(chan struct{})
	r.node.follow = func(ctx context.Context, q replica.Request) []replica.Answer {
		close(waits)
		<-ctx.Done()
		return make([]replica.Answer, len(q.Fetches))
	}
	l := r.mustConnect(secretOf(2, "s"))
	go func() { <-waits; _ = r.srv.Shutdown(context.Background()) }()
	if got, err := l.Fetch(t.Context(), make([]replica.Fetch, 1), 30*time.Second); err != nil || len(got) != 1 {
		t.Errorf("%v, %v", got, err)
	}
}

// TestFetchFromANodeEnds when its context does, however silent the node is.
func TestFetchFromANodeEnds(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	r.node.follow = func(ctx context.Context, _ replica.Request) []replica.Answer { <-ctx.Done(); return nil }
	l := r.mustConnect(secretOf(2, "s"))
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, cancel)
	if _, err := l.Fetch(ctx, make([]replica.Fetch, 1), time.Hour); tiers.KindOf(err) != tiers.TimedOut {
		t.Error(err)
	}
}

// authority signs certificates.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{t: t, pool: x509.NewCertPool()}
	a.cert = &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	made := a.sign(a.cert)
	a.key, a.cert = made.PrivateKey.(*ecdsa.PrivateKey), made.Leaf
	a.pool.AddCert(a.cert)
	return a
}

// sign fills in the rest of c and signs it, by itself if the authority is not made yet.
func (a *authority) sign(c *x509.Certificate) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	signer := a.key
	if signer == nil {
		signer = key
	}
	c.SerialNumber, c.NotBefore, c.NotAfter = big.NewInt(time.Now().UnixNano()), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func (a *authority) trust(node tiers.NodeID, names ...string) *Trust {
	a.t.Helper()
	made := a.sign(&x509.Certificate{DNSNames: names, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}})
	return &Trust{Cluster: testCluster, Node: node, Certificate: &made, Authority: a.pool}
}

// TestNodesKnowEachOtherByCertificates: the names in a certificate identify the node.
func TestNodesKnowEachOtherByCertificates(t *testing.T) {
	ours, others := newAuthority(t), newAuthority(t)
	r := newPeerRig(t, ours.trust(1, NodeName(1)))
	otherCA := others.trust(2, NodeName(2))
	otherCA.Authority = ours.pool
	untrusted := ours.trust(2, NodeName(2))
	untrusted.Certificate = &tls.Certificate{}
	for what, c := range map[string]struct {
		trust *Trust
		ok    bool
	}{
		"node 2":                {ours.trust(2, NodeName(2)), true},
		"node 2, named as host": {ours.trust(2, "db-17.example.org", NodeName(2)), true},
		"certificate of node 3": {ours.trust(2, NodeName(3)), false},
		"two nodes in one":      {ours.trust(2, NodeName(2), NodeName(3)), false},
		"no node":               {ours.trust(2, "db-17.example.org"), false},
		"almost a node":         {ours.trust(2, "node-+2.strandline.internal"), false},
		"another authority":     {otherCA, false},
		"no certificate":        {untrusted, false},
	} {
		l, err := r.connect(c.trust, nil)
		if err == nil { // the callee's verdict on the certificate arrives with its first response
			_, err = l.Fetch(t.Context(), make([]replica.Fetch, 1), 0)
			_ = l.Close()
		}
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := r.connect(others.trust(2, NodeName(2)), nil); err == nil {
		t.Error("node 1 was accepted with a certificate from an unknown CA")
	}
	both := ours.trust(1, NodeName(1))
	both.Secret = []byte("s")
	if _, err := newListener(Listener{Trust: both}); err == nil {
		t.Error("a certificate and a secret")
	}
}

// TestResponsesOfAnySize come through whole, one after the other in the same memory.
func TestResponsesOfAnySize(t *testing.T) {
	a := newAuthority(t)
	for what, trust := range map[string]func(tiers.NodeID) *Trust{
		"secret":       func(n tiers.NodeID) *Trust { return secretOf(n, "s") },
		"certificates": func(n tiers.NodeID) *Trust { return a.trust(n, NodeName(n)) },
	} {
		r := newPeerRig(t, trust(1))
		var response atomic.Pointer[[]byte]
		r.node.follow = func(context.Context, replica.Request) []replica.Answer {
			return []replica.Answer{{Records: *response.Load()}}
		}
		l := r.mustConnect(trust(2))
		for _, size := range []int{1, frameStep + 1, 5 << 20, keepIn + 1, 100, 3 << 20} {
			records := make([]byte, size)
			_, _ = rand.Read(records)
			response.Store(&records)
			got, err := l.Fetch(t.Context(), make([]replica.Fetch, 1), 0)
			if err != nil || !bytes.Equal(got[0].Records, records) {
				t.Fatalf("%s: %d bytes became %d, %v", what, size, len(got[0].Records), err)
			}
		}
	}
}

// TestFormatBetweenNodes is docs/internals/format/peers.md in bytes.
func TestFormatBetweenNodes(t *testing.T) {
	trust := secretOf(1, "s")
	g := greeting{from: 2, to: 1, nonce: nonce{0xaa}, cluster: "c"}
	zeros := strings.Repeat("00", 31)
	for what, c := range map[string]struct {
		got  []byte
		want string
	}{
		"greeting":            {g.encode(), "01" + "00000002" + "00000001" + "aa" + zeros + "63"},
		"proof of the caller": {trust.proof(caller, g, nonce{0xbb}), "887f0717e4db20e3a3d366011b607e505062fb35a3df0a15ecde8770033cd18d"},
		"proof of the callee": {trust.proof(callee, g, nonce{0xbb}), "6696789bc488072a4b6f366532e22a8e9650de562ebce55e58eebf5d78394965"},
		"beyond": {
			appendBeyond(nil, partition.Beyond{LogStart: 1, LocalLogStart: 2, LogEnd: 3, Epoch: tiers.NoEpoch, EpochEnd: tiers.NoOffset, Producers: []byte{0xaa}}),
			"0000000000000001" + "0000000000000002" + "0000000000000003" + "ffffffff" + "ffffffffffffffff" + "aa",
		},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s: %s, want %s", what, got, c.want)
		}
	}
}

func TestClientRequestLimitDoesNotApplyToFollowers(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	r.srv.lim.MaxRequestBytes, r.srv.lim.MaxControlBytes = 1<<10, 1<<10
	got, err := r.mustConnect(secretOf(2, "s")).Fetch(t.Context(), make([]replica.Fetch, 5000), 0)
	if err != nil || len(got) != 5000 {
		t.Errorf("%d responses: %v", len(got), err)
	}
}
