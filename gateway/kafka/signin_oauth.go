package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/oauth"
	"github.com/strandline-io/strandline/gateway/users"
)

// login is one authentication attempt, such as a *users.Login.
type login interface {
	Step(ctx context.Context, message []byte) (reply []byte, who *users.Who, err error)
}

func (s *Server) beginLogin(m users.Mechanism) login {
	if m == oauth.Mechanism {
		return &tokenLogin{srv: s}
	}
	return s.users.Begin(m)
}

// tokenLogin is a login with OAUTHBEARER. A bad token fails at once, without the error challenge of
// RFC 7628, which franz-go reports as a protocol error.
type tokenLogin struct {
	srv     *Server
	expires time.Time // of the accepted token
}

func (l *tokenLogin) Step(ctx context.Context, message []byte) ([]byte, *users.Who, error) {
	id, err := l.srv.tokens.Login(ctx, message, l.srv.audience)
	switch {
	case errors.Is(err, oauth.ErrInvalid):
		return nil, nil, refusedToken{err}
	case err != nil:
		return nil, nil, err
	}
	l.expires = id.Expires
	return []byte{}, &users.Who{Name: id.Name}, nil
}

// refusedToken is users.ErrRefused with a reason, which reveals nothing that the token's holder lacks.
type refusedToken struct{ error }

func (refusedToken) Is(target error) bool { return target == users.ErrRefused }

// sessionEnd returns when the session that a login has begun ends, or zero if it does not.
func (s *Server) sessionEnd(l login) (end time.Time) {
	if life := s.lim.SessionLifetime; life > 0 {
		end = time.Now().Add(life)
	}
	if t, ok := l.(*tokenLogin); ok && (end.IsZero() || t.expires.Before(end)) {
		end = t.expires
	}
	return end
}
