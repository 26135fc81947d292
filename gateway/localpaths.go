package gateway

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// localRoot holds the data directory and the bucket of a node that has neither configured.
const localRoot = "strandline-data"

// UseLocalDefaults places the data directory and a directory bucket under the working directory
// if neither is configured, and reports whether it did.
func (l *Loaded) UseLocalDefaults() (bool, error) {
	if l.Control != "" && l.origins["data_dir"] == "" && l.DataDir == "" {
		l.DataDir = fmt.Sprintf("%s/node-%d", localRoot, l.NodeID)
		return true, l.resolvePaths()
	}
	// An explicitly empty value is more likely an unset shell variable than a request for defaults.
	if l.origins["data_dir"] != "" || l.origins["bucket"] != "" || l.DataDir != "" || l.Bucket != "" || l.Control != "" {
		return false, nil
	}
	l.DataDir, l.Bucket = localRoot+"/data", "dir:"+localRoot+"/bucket"
	return true, l.resolvePaths()
}

// resolvePaths makes relative directories absolute. A path from the configuration file is
// relative to that file, so it does not move with the working directory.
func (l *Loaded) resolvePaths() error {
	for _, p := range []struct {
		key, scheme string
		value       *string
	}{
		{"data_dir", "", &l.DataDir},
		{"cache.dir", "", &l.CacheDir},
		{"bucket", "dir:", &l.Bucket},
		{"admin.token_file", "", &l.Admin.TokenFile},
		{"oauth.ca_file", "", &l.OAuth.CAFile},
		{"oauth.jwks_token_file", "", &l.OAuth.KeysTokenFile},
		{"admin.tls.cert_file", "", &l.Admin.CertFile},
		{"admin.tls.key_file", "", &l.Admin.KeyFile},
	} {
		path, ok := strings.CutPrefix(*p.value, p.scheme)
		if !ok || path == "" {
			continue
		}
		base := ""
		if strings.HasPrefix(l.origins[p.key], "file ") && !filepath.IsAbs(path) {
			base = filepath.Dir(l.file)
		}
		if name := unexpandedVariable(base, path); name != "" {
			return fmt.Errorf("%s %q: %s is not expanded; give the full path", p.key, *p.value, name)
		}
		if filepath.IsAbs(path) {
			continue
		}
		if strings.HasPrefix(path, "~") {
			return fmt.Errorf("%s %q: ~ is not expanded; give the full path", p.key, *p.value)
		}
		if strings.ContainsAny(path[:1], `"'`) { // Docker's --env-file keeps quotes
			return fmt.Errorf("%s %s: remove the quotes, which would be part of the path", p.key, *p.value)
		}
		path, err := filepath.Abs(filepath.Join(base, path))
		if err != nil {
			return fmt.Errorf("%s: %w", p.key, err)
		}
		*p.value = p.scheme + path
	}
	return nil
}

// variable matches a reference to an environment variable, as shells and Kubernetes write it, and the rest of
// its path element.
var variable = regexp.MustCompile(`(\$(?:[A-Za-z_]\w*|\{[^/}]+\}|\(\w+\)))[^/]*`)

// unexpandedVariable returns the first variable in a path below base whose element does not exist. Earlier releases
// created directories with such names, and those still open.
func unexpandedVariable(base, path string) string {
	for _, at := range variable.FindAllStringSubmatchIndex(path, -1) {
		if _, err := os.Lstat(filepath.Join(base, path[:at[1]])); errors.Is(err, fs.ErrNotExist) {
			return path[at[2]:at[3]]
		}
	}
	return ""
}
