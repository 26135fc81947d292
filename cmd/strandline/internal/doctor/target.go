package doctor

// The judgement of bucket.settings, for the commands that copy, check, move and promote a bucket.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/tiers/remote"
)

// settingsTime keeps a store that ignores these requests from delaying a recovery for long.
const settingsTime = 15 * time.Second

// Verdict describes what a bucket's settings do to our objects. It is zero if they do nothing.
type Verdict struct {
	Warning string
	Harmful bool   // a lifecycle rule expires or archives objects
	Note    string // the settings that could not be read
	// Versions says how long deleted objects stay readable, or is empty if they are not known to.
	Versions string
}

// Judge reads the settings of a bucket that no wrapper hides.
func Judge(ctx context.Context, b remote.Bucket) (v Verdict) {
	reader, ok := b.(remote.SettingsReader)
	if !ok {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, settingsTime)
	defer cancel()
	s, err := reader.Settings(ctx)
	if unread := s.Unread["Object Lock"]; unread != nil {
		v.Note = "its Object Lock setting cannot be read (" + short(unread) + "): make sure that it locks no " +
			"versions of erased records"
	}
	for _, unread := range []error{err, s.Unread["lifecycle"], s.Unread["versioning"]} {
		if unread != nil && !errors.Is(unread, errors.ErrUnsupported) {
			v.Note = "its lifecycle rules or versioning cannot be read (" + short(unread) + "): make sure that it " +
				"neither expires nor archives objects, and keeps no versions of erased records"
		}
	}
	// A rule for another program's folder below our prefix is no reason to refuse a move.
	s.Rules = slices.DeleteFunc(slices.Clone(s.Rules), func(r remote.LifecycleRule) bool {
		return !slices.ContainsFunc(backup.OwnPrefixes(), func(own string) bool { return r.Concerns(s.Prefix + own) })
	})
	if c := evaluateSettings(s); c.Status == Failed || c.Status == Warn {
		v.Warning = c.Found
		v.Harmful = c.Status == Failed
	}
	switch {
	case s.Lock != nil && s.Lock.Days+s.Lock.Years > 0:
		v.Versions = s.Lock.String()
	case s.Lock != nil || s.Versioning != "": // suspending versioning keeps the versions that exist
		v.Versions = "versioning keeps them until you or a lifecycle rule delete them"
	}
	return v
}
