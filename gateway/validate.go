package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/remote/s3"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// Validate checks that a node can run with the configuration, and reports all problems.
func (l *Loaded) Validate() error {
	return errors.Join(l.checkSecretsInFile(), l.Config.Validate())
}

// checkSecretsInFile rejects static keys in a world-readable file.
func (l *Loaded) checkSecretsInFile() error {
	if l.file == "" || l.fileMode.Perm()&0o007 == 0 {
		return nil
	}
	for _, s := range l.settings() {
		if s.secret && strings.HasPrefix(l.origins[s.key], "file ") {
			return fmt.Errorf("%s is in %s, which every user of this machine can read (mode %04o): "+
				"run chmod 600 on it, or give the key as %s", s.key, l.file, l.fileMode.Perm(), s.envName())
		}
	}
	return nil
}

// Validate is Loaded.Validate for a configuration that was built in code.
func (c *Config) Validate() error {
	return errors.Join(
		c.checkValues(),
		c.checkDataDir(),
		c.checkBucket(),
		c.checkKafkaListeners(),
		c.checkAdminListener(),
		c.checkAccess(),
		c.checkOAuth(),
		c.checkPorts(),
		c.checkCluster(),
		c.checkPolicies(),
		c.checkSchemaRegistry(),
		c.checkTopicDefaults(),
	)
}

// checkValues checks the range of each value, because a Config need not come from Load.
func (c *Config) checkValues() error {
	var errs []error
	scratch := *c
	scratch.Diskless, scratch.Transactions = c.Diskless.WithDefaults(), c.Transactions.withDefaults()
	scratch.ConditionalWrites = cmp.Or(c.ConditionalWrites, WritesProbe)
	cleaner := DefaultConfig().Cleaner
	scratch.Cleaner.MapBytes, scratch.Cleaner.CheckInterval = cmp.Or(c.Cleaner.MapBytes, cleaner.MapBytes), cmp.Or(c.Cleaner.CheckInterval, cleaner.CheckInterval)
	scratch.Topics.Defaults = map[string]string{} // set is called below
	for _, s := range scratch.settings() {
		if strings.HasPrefix(s.key, "topics.defaults.") {
			continue
		}
		given := s.get()
		if err := s.set(given); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", s.key, err))
		} else if s.get() != given { // only Load normalizes letter case
			errs = append(errs, fmt.Errorf("%s: %q is not in canonical form; write it as %q", s.key, given, s.get()))
		}
	}
	if c.CacheDir != "" && !filepath.IsAbs(c.CacheDir) {
		errs = append(errs, fmt.Errorf("cache.dir %q is a relative path, which depends on the working directory; give an absolute path", c.CacheDir))
	}
	if c.CacheDir != "" && filepath.Clean(c.CacheDir) == filepath.Clean(c.DataDir) {
		errs = append(errs, fmt.Errorf("cache.dir and data_dir are the same directory %s: use a separate directory for the cache", c.DataDir))
	}
	if c.MemoryBytes != 0 && c.MemoryBytes < minMemory {
		errs = append(errs, fmt.Errorf("memory_bytes is %s, which is too small: set at least %s", FormatBytes(c.MemoryBytes), FormatBytes(minMemory)))
	}
	if c.Kafka.MaxRequestBytes > c.Kafka.InFlightRequestBytes {
		errs = append(errs, fmt.Errorf("kafka.max_request_bytes = %s exceeds kafka.in_flight_request_bytes = %s: lower the first or raise the second",
			FormatBytes(c.Kafka.MaxRequestBytes), FormatBytes(c.Kafka.InFlightRequestBytes)))
	}
	if c.Groups.MinSession > c.Groups.MaxSession {
		errs = append(errs, fmt.Errorf("groups.min_session_timeout = %v exceeds groups.max_session_timeout = %v: lower the first or raise the second",
			c.Groups.MinSession, c.Groups.MaxSession))
	}
	if c.Groups.Interval >= c.Groups.Session {
		errs = append(errs, fmt.Errorf("groups.consumer_heartbeat_interval = %v must be less than groups.consumer_session_timeout = %v: "+
			"lower the first or raise the second",
			c.Groups.Interval, c.Groups.Session))
	}
	return errors.Join(errs...)
}

func (c *Config) checkDataDir() error {
	switch {
	case c.DataDir == "":
		return errors.New("data_dir is not set: give the path of a directory that this node alone uses, as data_dir, --data-dir or STRANDLINE_DATA_DIR")
	case !filepath.IsAbs(c.DataDir):
		return fmt.Errorf("data_dir %q is a relative path, which depends on the working directory; give an absolute path", c.DataDir)
	case filepath.Clean(c.DataDir) == "/":
		return errors.New("data_dir is the root of the file system: use a dedicated directory")
	}
	return nil
}

func (c *Config) checkBucket() error {
	if c.AutoRebuild && (c.Bucket == "" || c.ClaimLease < time.Second) {
		return errors.New("auto_rebuild needs a bucket and a claim_lease of at least 1s")
	}
	keys := c.S3.AccessKey != "" || c.S3.SecretKey != "" || c.S3.SessionToken != ""
	scheme, rest, _ := strings.Cut(c.Bucket, ":")
	if keys && scheme != "s3" {
		return errors.New("s3.access_key, s3.secret_key and s3.session_token require an S3 bucket: remove them, or set bucket to s3://BUCKET/PREFIX")
	}
	switch {
	case c.Bucket == "", c.Bucket == "memory:":
		return nil
	case scheme == "dir":
		return c.checkDirBucket(rest)
	case scheme == "s3":
		return c.checkS3Bucket()
	}
	return fmt.Errorf("bucket %q: use s3://BUCKET/PREFIX?endpoint=...&region=... or dir:PATH", redactURL(c.Bucket))
}

// redactURL hides the password in a URL.
func redactURL(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return "(not a URL)"
	}
	return u.Redacted()
}

func (c *Config) checkDirBucket(path string) error {
	if !filepath.IsAbs(path) {
		return fmt.Errorf("bucket dir:%s is a relative path: give an absolute path, as dir:/path", path)
	}
	if c.DataDir == "" {
		return nil
	}
	bucket, local := realPath(path), realPath(c.DataDir)
	switch {
	case bucket == local:
		return fmt.Errorf("bucket and data_dir are the same directory %s: losing it would lose both tiers; use a separate "+
			"directory for the bucket, preferably on another disk", local)
	case within(bucket, local):
		return fmt.Errorf("bucket %s is inside data_dir %s: removing the data directory would remove the bucket; choose a directory outside it", path, c.DataDir)
	case within(local, bucket):
		return fmt.Errorf("data_dir %s is inside the bucket %s: choose a directory outside it", c.DataDir, path)
	}
	return nil
}

// realPath follows the symbolic links of the part of a path that exists.
func realPath(path string) string {
	path = filepath.Clean(path)
	if followed, err := filepath.EvalSymlinks(path); err == nil {
		return followed
	}
	parent := filepath.Dir(path)
	if parent == path {
		return path
	}
	return filepath.Join(realPath(parent), filepath.Base(path))
}

func within(path, directory string) bool {
	rel, err := filepath.Rel(directory, path)
	return err == nil && rel != "." && rel != ".." && !strings.HasPrefix(rel, "../")
}

func (c *Config) checkS3Bucket() error {
	conf, _, err := c.s3Bucket()
	if err != nil {
		return fmt.Errorf("bucket: %w", err)
	}
	u, err := url.Parse(conf.Endpoint)
	if err != nil {
		return fmt.Errorf("bucket: invalid endpoint: %w", err)
	}
	if u.Scheme != "http" || isLoopback(u.Hostname()) || c.S3.AllowHTTP {
		return nil
	}
	return fmt.Errorf("bucket: the endpoint %s is plain http on another machine: records would cross the network in the clear; use https, or set s3.allow_http", conf.Endpoint)
}

// s3Bucket parses the bucket's URL and adds the keys and the AWS environment.
func (c *Config) s3Bucket() (s3wire.Config, string, error) {
	conf, driver, err := s3wire.ParseURLOptions(c.Bucket)
	if err != nil {
		return s3wire.Config{}, "", err
	}
	conf.Credentials = s3wire.Credentials{AccessKey: c.S3.AccessKey, SecretKey: c.S3.SecretKey, SessionToken: c.S3.SessionToken}
	conf, err = s3.Resolve(context.Background(), conf)
	return conf, driver, err
}

func (c *Config) checkKafkaListeners() error {
	listeners := c.Kafka.Opened()
	if len(listeners) == 0 {
		return errors.New("kafka.listen is empty and there is no other listener: clients could not connect")
	}
	var errs []error
	for _, l := range listeners {
		errs = append(errs, l.check())
	}
	return errors.Join(errs...)
}

func (c *Config) checkAdminListener() error {
	host, _, err := splitAddress("admin.listen", c.Admin.Listen)
	if err == nil && !isLoopback(host) && !c.Admin.AllowRemote && !c.Admin.authenticates() {
		err = fmt.Errorf("admin.listen %s can be reached from other machines and has no authentication: any caller could "+
			"delete topics; listen on 127.0.0.1, set admin.token_file or admin.oauth, "+
			"or set admin.allow_remote if the network is trusted", c.Admin.Listen)
	}
	return err
}

func (c *Config) checkPorts() error {
	taken := [][2]string{{"admin.listen", c.Admin.Listen}, {"admin.probes_listen", c.Admin.ProbesListen}} // keys and addresses
	for _, l := range c.Kafka.Opened() {
		host, port, _ := splitAddress("", l.Listen) // syntax is checked elsewhere
		for _, t := range taken {
			other, otherPort, _ := splitAddress("", t[1])
			if port != 0 && port == otherPort && (host == other || isWildcard(host) || isWildcard(other)) {
				return fmt.Errorf("%s.listen %s and %s %s use the same port: change one of them", l.Key, l.Listen, t[0], t[1])
			}
		}
		taken = append(taken, [2]string{l.Key + ".listen", l.Listen})
	}
	return nil
}

func splitAddress(key, address string) (host string, port int, err error) {
	host, digits, err := net.SplitHostPort(address)
	if err == nil {
		port, err = strconv.Atoi(digits)
	}
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%s %q is not a valid address: use HOST:PORT, as in 127.0.0.1:9092 or [::1]:9092", key, address)
	}
	return host, port, nil
}

// isWildcard reports whether host stands for every address of the machine.
func isWildcard(host string) bool {
	if host == "" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsUnspecified()
}

// isLoopback reports whether host is reachable only from this machine. Names other than localhost
// could resolve to any address.
func isLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

func (c *Config) checkTopicDefaults() error {
	defaults := maps.Clone(c.Topics.Defaults)
	if c.Topics.AcceptAnyReplication || c.Control != "" {
		delete(defaults, "min.insync.replicas") // the broker checks its range at startup
	}
	return broker.CheckTopicDefaults(c.Bucket != "", defaults)
}
