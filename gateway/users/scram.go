package users

import (
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"hash"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
)

// exchange is the server side of SCRAM (RFC 5802) without channel binding. The caller supplies the
// keys.
type exchange struct {
	header      string // GS2 header of the client-first message, which the final message repeats
	bare        string // rest of the client-first message
	nonce       string // the server's nonce
	serverFirst string // the server-first message
	keys        control.Keys
}

// firstMessage is the client-first message: "n,,n=NAME,r=NONCE".
type firstMessage struct {
	name, nonce string
	x           exchange
}

func parseFirst(message string) (m firstMessage, ok bool) {
	flag, rest, ok1 := strings.Cut(message, ",")
	acts, bare, ok2 := strings.Cut(rest, ",")
	fields := strings.Split(bare, ",")
	if !ok1 || !ok2 || flag != "n" && flag != "y" || len(fields) < 2 {
		return m, false
	}
	name, ok1 := strings.CutPrefix(fields[0], "n=")
	nonce, ok2 := strings.CutPrefix(fields[1], "r=")
	if !ok1 || !ok2 || nonce == "" || acts != "" && acts != "a="+name {
		return m, false // impersonation is not supported
	}
	m.name, ok = plainName(name)
	m.nonce, m.x.header, m.x.bare = nonce, flag+","+acts+",", bare
	return m, ok
}

// plainName unescapes commas and equals signs.
func plainName(s string) (string, bool) {
	out := strings.NewReplacer("=2C", ",", "=3D", "=").Replace(s)
	return out, strings.Count(s, "=") == strings.Count(s, "=2C")+strings.Count(s, "=3D")
}

// challenge returns the server-first message for a user with the given keys.
func (x *exchange) challenge(m firstMessage, k control.Keys) string {
	x.nonce, x.keys = rand.Text(), k
	x.serverFirst = fmt.Sprintf("r=%s%s,s=%s,i=%d", m.nonce, x.nonce, base64.StdEncoding.EncodeToString(k.Salt), k.Iterations)
	return x.serverFirst
}

// check verifies the client's proof and returns the server-final message. As in Kafka, the nonce
// need only end with ours, because librdkafka before 2.6.1 repeats its own part.
func (x *exchange) check(message string, h func() hash.Hash) (reply string, ok bool) {
	withoutProof, encoded, ok := strings.CutLast(message, ",p=")
	if !ok {
		return "", false
	}
	fields := strings.Split(withoutProof, ",")
	if len(fields) < 2 || fields[0] != "c="+base64.StdEncoding.EncodeToString([]byte(x.header)) ||
		!strings.HasPrefix(fields[1], "r=") || !strings.HasSuffix(fields[1], x.nonce) {
		return "", false
	}
	proof, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(proof) != h().Size() {
		return "", false
	}
	talk := x.bare + "," + x.serverFirst + "," + withoutProof
	for i, b := range mac(h, x.keys.Stored, talk) {
		proof[i] ^= b // recovers the ClientKey
	}
	sum := h()
	sum.Write(proof)
	return "v=" + base64.StdEncoding.EncodeToString(mac(h, x.keys.Server, talk)), hmac.Equal(sum.Sum(nil), x.keys.Stored)
}
