package remote

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// SettingsReader is a Bucket that can read its configuration. Only diagnostics use it, because
// credentials often lack the permission.
type SettingsReader interface {
	// Settings reports errors of individual settings in Settings.Unread. It fails only if the store
	// is unavailable.
	Settings(ctx context.Context) (Settings, error)
}

// Settings is a bucket's versioning and lifecycle configuration.
type Settings struct {
	Prefix     string // the Bucket's key prefix with a trailing slash, or empty
	Versioning string // Enabled, Suspended or empty
	Rules      []LifecycleRule
	Unread     map[string]error // read errors, keyed by "versioning", "lifecycle" or "Object Lock"

	Lock *ObjectLock // nil if Object Lock is off, or its setting cannot be read
}

// ObjectLock is the default retention of a bucket with Object Lock. It is zero if there is none.
type ObjectLock struct {
	Mode        string // GOVERNANCE or COMPLIANCE
	Days, Years int
}

// String describes the effect on deleted objects.
func (l ObjectLock) String() string {
	n, unit := l.Days, "day"
	if l.Years > 0 {
		n, unit = l.Years, "year"
	}
	if n == 0 {
		return "Object Lock keeps the versions that were given a retention or a legal hold"
	}
	return fmt.Sprintf("Object Lock keeps every version for a %d-%s period in %s mode", n, unit, strings.ToLower(l.Mode))
}

// LifecycleRule holds the relevant fields of a bucket lifecycle rule. A rule with several prefixes yields one
// LifecycleRule for each, and the ID of an unnamed rule is its position, such as "#1".
type LifecycleRule struct {
	ID          string
	Enabled     bool
	Prefix      string // prefix of the full keys to which the rule applies
	Filtered    bool   // the rule also filters by something else, such as tag or size
	Tagged      bool   // the rule applies only to tagged objects; Strandline sets no tags
	Expires     bool   // the rule deletes objects by age or date
	ExpireDays  int    // 0 if Expires is set for a date
	OldVersions bool   // the rule deletes noncurrent versions
	Moves       []string
	AbortAfter  time.Duration // age at which incomplete uploads are aborted; 0 is never

	KeepsVersions bool     // OldVersions spares the newest noncurrent versions of each key
	Unknown       []string // the names of the elements whose effect is not known
}

// Concerns reports whether the rule applies to some key that begins with prefix.
func (r LifecycleRule) Concerns(prefix string) bool {
	return r.Enabled && (strings.HasPrefix(prefix, r.Prefix) || strings.HasPrefix(r.Prefix, prefix))
}

// Archived reports whether objects of a storage class, or in a tier of Intelligent-Tiering, must be restored before
// they can be read.
func Archived(class string) bool {
	return class == "GLACIER" || class == "DEEP_ARCHIVE" || class == "ARCHIVE_ACCESS" || class == "DEEP_ARCHIVE_ACCESS"
}
