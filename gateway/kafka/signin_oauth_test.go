package kafka

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/oauth"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/testenv/issuer"
)

func bearer(token string) *kmsg.SASLAuthenticateRequest {
	return authenticate("n,,\x01auth=Bearer " + token + "\x01\x01")
}

func TestSessionEndsWithItsToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, i := newRig(t, Limits{}), issuer.New(t)
		defer r.stop()
		i.Life = time.Minute
		algorithms, _ := oauth.ParseAlgorithms("ES256")
		r.at.Mechanisms, r.srv.audience = []users.Mechanism{oauth.Mechanism}, issuer.Audience
		r.srv.tokens = oauth.New(oauth.Options{
			Issuer: i.URL, Algorithms: algorithms, PrincipalClaim: "sub", Transport: i, Log: hclog.NewNullLogger(),
		})
		go r.srv.tokens.Run(t.Context())
		login := func(c *client, subject string, want int16) (lifetime int64) {
			t.Helper()
			expectCodes(t, c.do(handshake(1, oauth.Mechanism)), codeNone)
			resp := roundTrip[*kmsg.SASLAuthenticateResponse](c, bearer(i.Token(subject, nil)))
			expectCodes(t, resp, want)
			return resp.SessionLifetimeMillis
		}
		renewing, expiring, changing := r.pipe(), r.pipe(), r.pipe()
		for _, c := range []*client{renewing, expiring, changing} {
			if ms := login(c, "ana", codeNone); ms < 55_000 || ms > 60_000 {
				t.Errorf("the session lasts %d ms", ms)
			}
		}
		i.Down.Store(true)
		time.Sleep(50 * time.Second)
		expiring.do(kmsg.NewPtrMetadataRequest())
		login(renewing, "ana", codeNone)
		login(changing, "root", codeAuthenticationFailed)
		changing.closed()
		time.Sleep(15 * time.Second)
		renewing.do(kmsg.NewPtrMetadataRequest())
		expiring.send(kmsg.NewPtrMetadataRequest())
		expiring.closed()

		throttled := r.pipe()
		login(throttled, "ana", codeNone)
		r.node.create(t, "known", 1)
		expectCodes(t, throttled.do(quotaRequest("user=ana", quota.Produce, 1)), codeNone)
		for range 2 { // the first is throttled for longer than the session lasts
			expectCodes(t, throttled.do(produceOf(1, "known", 0, makeBatch(t, 1, 100))), codeNone)
		}
		login(throttled, "ana", codeNone)

		r.srv.lim.SessionLifetime = time.Second
		if ms := login(r.pipe(), "ana", codeNone); ms != 1000 {
			t.Errorf("with a shorter kafka.session_lifetime, the session lasts %d ms", ms)
		}
		i.Rotate()
		unchecked := r.pipe() // clients would take an error for final
		unchecked.do(handshake(1, oauth.Mechanism))
		unchecked.send(bearer(i.Token("ana", nil)))
		unchecked.closed()
	})
}
