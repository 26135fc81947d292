package policies

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// A version object maps NAME@VERSION to a digest (docs/internals/format/policy-modules.md). It is created
// with a conditional write, so only one of several concurrent pushes succeeds.

const versions = prefix + "versions/"

var versionBody = regexp.MustCompile(`^1 (sha256:[0-9a-f]{64})\n$`)

// versionKey returns the key of a version object. Keys cannot contain '+', nor versions '='.
func versionKey(m plugins.Manifest) string {
	return versions + m.Name + "/" + strings.ReplaceAll(m.Version, "+", "=")
}

// versionIn is the inverse of versionKey. It returns "" for other keys.
func versionIn(key string) string {
	name, version, ok := strings.Cut(strings.TrimPrefix(key, versions), "/")
	if !ok || !strings.HasPrefix(key, versions) {
		return ""
	}
	return name + "@" + strings.ReplaceAll(version, "=", "+")
}

func encodeVersion(digest string) []byte { return []byte("1 " + digest + "\n") }

func decodeVersion(raw []byte) (digest string, err error) {
	m := versionBody.FindSubmatch(raw)
	if m == nil {
		return "", fmt.Errorf("unexpected content %.80q; the object that maps a policy name and version to its module must hold the line \"1 sha256:DIGEST\"", raw)
	}
	return string(m[1]), nil
}

// versionAt returns the digest in a version object, or "" if the object is missing or corrupt.
// Results are cached by ETag.
func (c *Catalog) versionAt(ctx context.Context, b remote.Bucket, key, etag string) (digest string, err error) {
	c.mu.Lock()
	digest = c.versions[etag]
	c.mu.Unlock()
	if digest != "" {
		return digest, nil
	}
	o, corrupt, err := remote.ReadSound(ctx, b, key, 1<<10, func(raw []byte) (err error) {
		digest, err = decodeVersion(raw)
		return err
	})
	switch {
	case err != nil:
		return "", tiers.E(tiers.RemoteUnavailable, "read policy version", key, "%w", err)
	case corrupt != nil:
		if !errors.Is(corrupt, remote.ErrNotFound) {
			c.o.Log.Warn("policy version object is corrupt; push the module again with --replace", "key", key, "err", corrupt)
		}
		return "", nil
	}
	if o.ETag != "" {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.versions[o.ETag] = digest
	}
	return digest, nil
}
