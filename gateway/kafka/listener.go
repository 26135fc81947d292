package kafka

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strconv"

	"github.com/strandline-io/strandline/gateway/internal/certs"
	"github.com/strandline-io/strandline/gateway/users"
)

// Listener configures a listening address and the address advertised for it.
type Listener struct {
	Name           string
	Address        string // host:port; port 0 selects a free port
	AdvertisedHost string // "": the host of Address
	AdvertisedPort int    // 0: the port that is bound
	Trust          *Trust // non-nil for an inter-node listener

	// Encryption and authentication of clients.
	TLS        *Certificate      // nil for plaintext
	Mechanisms []users.Mechanism // accepted SASL mechanisms; none disables SASL
}

// listener is a bound Listener.
type listener struct {
	Listener
	ln   net.Listener
	host string // advertised
	port int32
	tls  *tls.Config    // nil for plaintext
	keys *certs.Keyring // nil unless the certificates come from files
}

// newListener validates and loads the listener's security settings.
func newListener(l Listener) (*listener, error) {
	out := &listener{Listener: l}
	if l.Trust == nil && l.TLS == nil {
		return out, nil
	}
	if l.Trust == nil {
		keys, err := certs.Load(certs.Files(*l.TLS))
		if err != nil {
			return nil, fmt.Errorf("load the TLS certificate of kafka listener %s: %w", l.Name, err)
		}
		out.keys, out.tls = keys, keys.Config()
		return out, nil
	}
	if err := l.Trust.valid(); err != nil {
		return nil, fmt.Errorf("check the peer authentication settings of kafka listener %s: %w", l.Name, err)
	}
	if l.Trust.Certificate != nil {
		out.keys, out.tls = l.Trust.keys, l.Trust.calleeTLS()
	}
	return out, nil
}

// bindPort is the default Bind.
func bindPort(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

func (l *listener) audience() string {
	if l.Trust != nil {
		return "the other nodes"
	}
	return "Kafka clients"
}

// bind opens the listener and determines its advertised address.
func (l *listener) bind(ctx context.Context, open Bind) error {
	ln, err := open(ctx, l.Address)
	if err != nil {
		return fmt.Errorf("open kafka listener %s: %w", l.Name, err)
	}
	l.ln = ln
	host, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		return fmt.Errorf("parse the address of kafka listener %s: %w", l.Name, err)
	}
	if requested, _, err := net.SplitHostPort(l.Address); err == nil && requested != "" {
		host = requested
	}
	bound, err := strconv.Atoi(port)
	if err != nil {
		return fmt.Errorf("parse the port of kafka listener %s: %w", l.Name, err)
	}
	return l.advertise(host, bound)
}

// advertise determines the advertised address.
func (l *listener) advertise(boundHost string, boundPort int) error {
	l.host, l.port = l.AdvertisedHost, int32(l.AdvertisedPort)
	if l.port == 0 {
		l.port = int32(boundPort)
	}
	if l.host != "" {
		return nil
	}
	if ip := net.ParseIP(boundHost); ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("kafka listener %s listens on every address (%s): set the advertised host, which clients will connect to", l.Name, l.Address)
	}
	l.host = boundHost
	return nil
}

func (l *listener) advertised() string {
	return net.JoinHostPort(l.host, strconv.Itoa(int(l.port)))
}
