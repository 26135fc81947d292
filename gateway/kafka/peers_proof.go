package kafka

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"

	"github.com/strandline-io/strandline/tiers"
)

// How nodes prove that they know the cluster secret without revealing it is specified in
// docs/format/peers.md. The dialing node goes first, so an unauthenticated caller gets nothing to
// test guesses against.

// proofMechanism is what SaslHandshake calls it.
const proofMechanism = "STRANDLINE-PEER-1"

// The sides of a connection. Their proofs differ, so neither can be sent back.
const (
	caller = "strandline peer 1, caller"
	callee = "strandline peer 1, callee"
)

// nonce is drawn by each side for each connection: a proof is good for one of them.
type nonce [32]byte

func newNonce() (n nonce) {
	_, _ = rand.Read(n[:]) // it never fails: the program would end
	return n
}

// greeting is what the node that connects says first.
type greeting struct {
	from, to tiers.NodeID
	nonce    nonce
	cluster  string
}

// greetingSize is that of a greeting without the cluster's id.
const greetingSize = 1 + 4 + 4 + len(nonce{})

func (g greeting) encode() []byte {
	b := make([]byte, 0, greetingSize+len(g.cluster))
	b = append(b, 1)
	b = binary.BigEndian.AppendUint32(b, uint32(g.from))
	b = binary.BigEndian.AppendUint32(b, uint32(g.to))
	b = append(b, g.nonce[:]...)
	return append(b, g.cluster...)
}

func decodeGreeting(b []byte) (g greeting, ok bool) {
	if len(b) < greetingSize || b[0] != 1 {
		return g, false
	}
	g.from, g.to = tiers.NodeID(binary.BigEndian.Uint32(b[1:])), tiers.NodeID(binary.BigEndian.Uint32(b[5:]))
	copy(g.nonce[:], b[9:])
	g.cluster = string(b[greetingSize:])
	return g, g.from >= 0 && g.to >= 0
}

// rejects returns the reason to reject a greeting, or "".
func (t *Trust) rejects(g greeting) string {
	switch {
	case g.cluster != t.Cluster:
		return "the two nodes belong to different clusters"
	case g.to != t.Node:
		return "the node at this address has a different node ID than the connecting node expects"
	case g.from == t.Node:
		return "both nodes have the same id"
	}
	return ""
}

// proof shows that a side has the secret. It covers who talks to whom and what both
// have drawn, and so is worth nothing on another connection.
func (t *Trust) proof(side string, g greeting, response nonce) []byte {
	mac := hmac.New(sha256.New, t.Secret)
	mac.Write([]byte(side))
	mac.Write(response[:])
	mac.Write(g.encode())
	return mac.Sum(nil)
}

// holds compares in constant time.
func (t *Trust) holds(proof []byte, side string, g greeting, response nonce) bool {
	return hmac.Equal(proof, t.proof(side, g, response))
}
