package gateway

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/gateway/internal/oauth"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/users"
)

// ListenerConfig configures the address and authentication of one Kafka listener.
type ListenerConfig struct {
	Listen, Advertised string
	AllowPlaintext     bool
	AllowAnonymous     bool
	TLS                TLSConfig
	SASL               string // comma-separated mechanisms; empty: clients are anonymous
}

// TLSConfig names a listener's certificate files. An empty CertFile disables TLS.
type TLSConfig struct {
	CertFile, KeyFile, ClientCAFile string
	ClientCertificates              string
}

// Values of TLSConfig.ClientCertificates.
const (
	certificatesNone     = "none"
	certificatesOptional = "optional"
	certificatesRequired = "required"
)

// mainListener is the name of the default listener.
const mainListener = "main"

// listenerName matches names that can be part of an environment variable's name.
const listenerName = `^[a-z][a-z0-9]{0,30}$`

// namedListener returns the defaults of an additional listener.
func namedListener() *ListenerConfig {
	return &ListenerConfig{TLS: TLSConfig{ClientCertificates: certificatesNone}}
}

// listeners binds the keys of all listeners.
func (k *KafkaConfig) listeners() []setting {
	out := k.settings("kafka")
	for _, name := range slices.Sorted(maps.Keys(k.Listeners)) {
		for i, s := range k.Listeners[name].settings("kafka.listeners." + name) {
			s.doc = "Like " + out[i].key + ", for an additional listener."
			out = append(out, s)
		}
	}
	return out
}

func (l *ListenerConfig) settings(key string) []setting {
	return []setting{
		text(key+".listen", &l.Listen, "Address for Kafka clients. Port 0 selects a free port. Configure additional listeners under "+
			"kafka.listeners.NAME, where NAME has lower-case letters and digits. With additional listeners, this "+
			"one is opened only if it is set explicitly."),
		text(key+".advertised", &l.Advertised, "Address advertised to clients in metadata. Empty: the listen address."),
		text(key+".tls.cert_file", &l.TLS.CertFile, "Absolute path of the certificate chain (PEM). Setting it enables TLS. The files are reloaded when they change and on SIGHUP."),
		text(key+".tls.key_file", &l.TLS.KeyFile, "Absolute path of the certificate's key (PEM)."),
		text(key+".tls.client_ca_file", &l.TLS.ClientCAFile, "Absolute path of the CA certificates that verify clients (PEM)."),
		choice(key+".tls.client_certificates", &l.TLS.ClientCertificates, []string{certificatesNone, certificatesOptional, certificatesRequired},
			"Whether clients must present a certificate, Kafka's ssl.client.auth. An optional certificate is verified if present."),
		text(key+".sasl", &l.SASL, "Comma-separated SASL mechanisms: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. "+
			"Empty: no SASL. PLAIN and OAUTHBEARER require "+
			"TLS or a loopback address. Add users with `strandline user create`."),
		boolean(key+".allow_anonymous", &l.AllowAnonymous, "Allow the listener to be reachable from other machines without authentication. Unless ACLs are "+
			"enabled, any client can then read, write and delete data."),
		boolean(key+".allow_plaintext", &l.AllowPlaintext, "Allow the listener to be reachable from other machines without encryption, and without authentication if it has none."),
	}
}

// mechanisms parses the SASL setting.
func (l *ListenerConfig) mechanisms() ([]users.Mechanism, error) {
	var out []users.Mechanism
	known := append(users.Mechanisms(), oauth.Mechanism)
	for word := range strings.SplitSeq(l.SASL, ",") {
		m := users.Mechanism(strings.ToUpper(strings.TrimSpace(word)))
		switch {
		case m == "" && l.SASL == "":
		case !slices.Contains(known, m):
			return nil, fmt.Errorf("invalid SASL mechanisms %q: choose from %v, separated by commas", l.SASL, known)
		case !slices.Contains(out, m):
			out = append(out, m)
		}
	}
	return out, nil
}

// check returns nil if a listener may be opened.
func (l OpenListener) check() error {
	host, _, err := splitAddress(l.Key+".listen", l.Listen)
	if err != nil {
		return err
	}
	return errors.Join(l.checkReach(l.Key, host), l.checkTLS(l.Key), l.checkAdvertised(l.Key, host))
}

// checkReach requires encryption and authentication beyond loopback, unless the operator opts
// out.
func (l *ListenerConfig) checkReach(key, host string) error {
	mechanisms, err := l.mechanisms()
	if err != nil {
		return fmt.Errorf("%s.sasl %w", key, err)
	}
	encrypted, known := l.TLS.CertFile != "", len(mechanisms) > 0 || l.TLS.ClientCertificates == certificatesRequired
	switch {
	case isLoopback(host):
	case !encrypted && slices.Contains(mechanisms, users.Plain):
		return fmt.Errorf("%s.sasl has PLAIN and %s can be reached from other machines without TLS: passwords would cross the network in the clear; "+
			"set %s.tls.cert_file, or use SCRAM-SHA-512", key, l.Listen, key)
	case !encrypted && slices.Contains(mechanisms, oauth.Mechanism):
		return fmt.Errorf("%s.sasl has OAUTHBEARER and %s can be reached from other machines without TLS: "+
			"tokens would cross the network in the clear; set %[1]s.tls.cert_file", key, l.Listen)
	case l.AllowPlaintext:
	case !encrypted && !known:
		return fmt.Errorf("%s.listen %s can be reached from other machines, without encryption or authentication: "+
			"listen on 127.0.0.1, set %s.tls.cert_file and %s.sasl, or set %s.allow_plaintext if the network is trusted", key, l.Listen, key, key, key)
	case !encrypted:
		return fmt.Errorf("%s.listen %s can be reached from other machines without encryption: "+
			"set %s.tls.cert_file, or set %s.allow_plaintext if the network is trusted", key, l.Listen, key, key)
	case !known && !l.AllowAnonymous:
		return fmt.Errorf("%s.listen %s can be reached from other machines without authentication: any client could read, write "+
			"and delete data; set %s.sasl or %s.tls.client_certificates=required, or set %s.allow_anonymous if "+
			"the network is trusted", key, l.Listen, key, key, key)
	}
	return nil
}

func (l *ListenerConfig) checkTLS(key string) error {
	t := &l.TLS
	for name, path := range map[string]string{"cert_file": t.CertFile, "key_file": t.KeyFile, "client_ca_file": t.ClientCAFile} {
		if path != "" && !filepath.IsAbs(path) {
			return fmt.Errorf("%s.tls.%s %q is a relative path, which depends on the working directory; give an absolute path", key, name, path)
		}
	}
	switch {
	case (t.CertFile == "") != (t.KeyFile == ""):
		return fmt.Errorf("%s.tls needs both cert_file and key_file: set the other one too, or remove this one", key)
	case t.ClientCertificates != certificatesNone && (t.CertFile == "" || t.ClientCAFile == ""):
		return fmt.Errorf("%s.tls.client_certificates is %s: set cert_file, and client_ca_file to the CA certificates that sign client certificates", key, t.ClientCertificates)
	case t.ClientCertificates == certificatesNone && t.ClientCAFile != "":
		return fmt.Errorf("%s.tls.client_ca_file is unused because client_certificates is none: set client_certificates to "+
			"required or optional, or remove client_ca_file", key)
	}
	return nil
}

func (l *ListenerConfig) checkAdvertised(key, listens string) error {
	if l.Advertised == "" {
		if isWildcard(listens) {
			return fmt.Errorf("%s.listen %s is a wildcard address, which cannot be advertised: set %s.advertised to a reachable HOST:PORT", key, l.Listen, key)
		}
		return nil
	}
	host, _, err := splitAddress(key+".advertised", l.Advertised)
	if err == nil && isWildcard(host) {
		err = fmt.Errorf("%s.advertised %s is a wildcard address: give the host name or address at which clients reach this node", key, l.Advertised)
	}
	return err
}

// OpenListener is an enabled listener with its name and the prefix of its settings.
type OpenListener struct {
	Name, Key string
	*ListenerConfig
}

// Opened returns the enabled listeners, starting with the default listener.
func (k *KafkaConfig) Opened() []OpenListener {
	var out []OpenListener
	if k.Listen != "" {
		out = append(out, OpenListener{mainListener, "kafka", &k.ListenerConfig})
	}
	for _, name := range slices.Sorted(maps.Keys(k.Listeners)) {
		out = append(out, OpenListener{name, "kafka.listeners." + name, k.Listeners[name]})
	}
	return out
}

// kafka converts the listener to the server's options.
func (l OpenListener) kafka() (kafka.Listener, error) {
	out := kafka.Listener{Name: l.Name, Address: l.Listen, TLS: l.Certificate()}
	var err error
	if out.Mechanisms, err = l.mechanisms(); err != nil || l.Advertised == "" {
		return out, err
	}
	out.AdvertisedHost, out.AdvertisedPort, err = splitAddress(l.Key+".advertised", l.Advertised)
	return out, err
}

// Certificate returns the listener's TLS files, or nil without TLS.
func (l *ListenerConfig) Certificate() *kafka.Certificate {
	t := &l.TLS
	if t.CertFile == "" {
		return nil
	}
	return &kafka.Certificate{CertFile: t.CertFile, KeyFile: t.KeyFile, ClientCAFile: t.ClientCAFile, ClientsMust: t.ClientCertificates == certificatesRequired}
}

// nameListeners creates the listeners that the sources mention, so that their keys exist.
func (k *KafkaConfig) nameListeners(file *yaml.Node, src Sources) error {
	legal := regexp.MustCompile(listenerName)
	add := func(name string) bool {
		if !legal.MatchString(name) || name == mainListener {
			return false
		}
		if k.Listeners == nil {
			k.Listeners = map[string]*ListenerConfig{}
		}
		if k.Listeners[name] == nil {
			k.Listeners[name] = namedListener()
		}
		return true
	}
	for _, e := range src.Environ {
		variable, _, _ := strings.Cut(e, "=")
		if rest, ok := strings.CutPrefix(variable, envPrefix+"KAFKA_LISTENERS_"); ok {
			name, _, _ := strings.Cut(rest, "_")
			add(strings.ToLower(name)) // an invalid name is reported as an unknown variable
		}
	}
	for flag := range src.Flags {
		if rest, ok := strings.CutPrefix(flag, "kafka-listeners-"); ok {
			name, _, _ := strings.Cut(rest, "-")
			add(name)
		}
	}
	for _, name := range listenerNames("", file) {
		if !add(name) {
			return fmt.Errorf("kafka.listeners.%s: a listener name must have at most 31 lower-case letters and digits, begin with a letter and not be %s", name, mainListener)
		}
	}
	return nil
}

// listenerNames returns the listeners in the YAML section at prefix. Keys may be nested or dotted.
func listenerNames(prefix string, n *yaml.Node) (names []string) {
	const section = "kafka.listeners."
	if n == nil || n.Kind != yaml.MappingNode || !strings.HasPrefix(section, prefix) {
		return nil
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := prefix + n.Content[i].Value
		if rest, ok := strings.CutPrefix(key, section); ok {
			name, _, _ := strings.Cut(rest, ".")
			names = append(names, name)
		}
		names = append(names, listenerNames(key+".", n.Content[i+1])...)
	}
	return names
}
