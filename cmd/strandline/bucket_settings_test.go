package main

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// configured is a bucket with settings, whose records objects have a storage class.
type configured struct {
	remote.Bucket
	settings remote.Settings
	class    string
	tier     string // which only Stat reports
}

func (*configured) String() string { return "s3://target" }

//nolint:unparam // the drivers' signature
func (b *configured) Settings(context.Context) (remote.Settings, error) { return b.settings, nil }

func (b *configured) List(ctx context.Context, options remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		for o, err := range b.Bucket.List(ctx, options) {
			if strings.HasSuffix(o.Key, ".log") {
				o.StorageClass = b.class
			}
			if !yield(o, err) {
				return
			}
		}
	}
}

func (b *configured) Stat(ctx context.Context, key string) (remote.Object, error) {
	o, err := b.Bucket.Stat(ctx, key)
	o.StorageClass = b.tier
	return o, err
}

// copyOnce returns both outputs of one round.
func copyOnce(t *testing.T, f bucketCopyFlags, source, target remote.Bucket) (string, error) {
	t.Helper()
	var out bytes.Buffer
	c := new(cobra.Command)
	c.SetContext(t.Context())
	c.SetOut(&out)
	c.SetErr(&out)
	f.target, f.lease = target, time.Hour
	err := f.round(c, backup.NewCopier(source, target, f.options(source, target)))
	return out.String(), err
}

func TestOnlyAMoveRefusesATargetThatLosesObjects(t *testing.T) {
	var stopped *memory.Bucket
	t.Run("node", func(t *testing.T) { stopped = newShell(t).bucket })
	expiring := func(prefix string) remote.Settings {
		return remote.Settings{Rules: []remote.LifecycleRule{{ID: "month", Enabled: true, Expires: true, Prefix: prefix}}}
	}
	denied := remote.Settings{Unread: map[string]error{"lifecycle": remote.ErrDenied}}
	for name, c := range map[string]struct {
		target  configured
		want    string
		refused bool
	}{
		"expiring":       {configured{settings: expiring("")}, `rule "month" deletes`, true},
		"archived":       {configured{class: "DEEP_ARCHIVE"}, "archived and unreadable", true},
		"another folder": {configured{settings: expiring("logs/"), class: "GLACIER_IR"}, "", false},
		"unreadable":     {configured{settings: denied}, "cannot be read (access denied)", false},
	} {
		source, target := stopped.Clone(), &c.target
		target.Bucket = memory.New()
		copyOnce(t, bucketCopyFlags{}, source, target)
		out, err := copyOnce(t, bucketCopyFlags{}, source, target)
		if err != nil || !strings.Contains(out, c.want) || strings.Contains(out, "warning") != c.refused {
			t.Errorf("%s: the round: %v\n%s", name, err, out)
		}
		check := func() {
			got, err := new(backup.Checker).Check(t.Context(), target)
			if err != nil || !got.Whole || (len(got.Archived) > 0) != (name == "archived") {
				t.Errorf("%s: the check: %+v, %v", name, got, err)
			}
		}
		check()
		out, err = copyOnce(t, bucketCopyFlags{move: true}, source, target)
		_, live, _ := control.ReadClaim(t.Context(), source)
		if backup.Refused(err) != c.refused || live != c.refused || !strings.Contains(fmt.Sprint(out, err), c.want) {
			t.Errorf("%s: the move: %v\n%s", name, err, out)
		}
		out, err = copyOnce(t, bucketCopyFlags{move: true, ignoreLifecycle: true}, source, target)
		if err != nil || strings.Contains(out, "keep the source") != c.refused {
			t.Errorf("%s: the override: %v\n%s", name, err, out)
		}
		check()
	}
}

func TestMoveRefusesIntelligentTieringsArchive(t *testing.T) {
	var stopped *memory.Bucket
	t.Run("node", func(t *testing.T) { stopped = newShell(t).bucket })
	for tier, archived := range map[string]bool{"": false, "DEEP_ARCHIVE_ACCESS": true} {
		source, target := stopped.Clone(), &configured{Bucket: memory.New(), class: "INTELLIGENT_TIERING", tier: tier}
		if _, err := copyOnce(t, bucketCopyFlags{}, source, target); err != nil {
			t.Fatal(err)
		}
		got, err := new(backup.Checker).Check(t.Context(), withArchiveTiers(target))
		if err != nil || !got.Whole || (len(got.Archived) > 0) != archived {
			t.Errorf("tier %q: the check: %+v, %v", tier, got, err)
		}
		_, err = copyOnce(t, bucketCopyFlags{move: true}, source, target)
		_, live, _ := control.ReadClaim(t.Context(), source)
		if strings.Contains(fmt.Sprint(err), "archived and unreadable") != archived || live != archived {
			t.Errorf("tier %q: the move: %v; the source is live: %t", tier, err, live)
		}
	}
}

func TestErasureIsNotCoveredWhileVersionsRemain(t *testing.T) {
	for want, s := range map[string]remote.Settings{
		"covers erase request: e1": {},
		"versioning keeps them":    {Versioning: "Suspended"},
		"30-day period":            {Versioning: "Enabled", Lock: &remote.ObjectLock{Mode: "COMPLIANCE", Days: 30}},
	} {
		var out strings.Builder
		v := doctor.Judge(t.Context(), &configured{settings: s})
		printRound(&out, backup.Round{Erasures: []string{"e1"}}, v, false)
		printChecked(&out, backup.Checked{Erasures: []string{"e1"}}, v, 0, false)
		if strings.Count(out.String(), want) != 2 || strings.Contains(out.String(), "covers") != (s.Versioning == "") {
			t.Errorf("want %q twice in:\n%s", want, &out)
		}
	}
}
