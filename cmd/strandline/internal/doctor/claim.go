package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// minAbort is the lowest safe age for a lifecycle rule that aborts incomplete uploads. Large
// segments upload slowly on a slow link, and a node aborts its own uploads after a day.
const minAbort = 48 * time.Hour

// claim checks whether a start could acquire the claim. It only reads.
func (e *checker) claim(ctx context.Context) Check {
	if e.c.Control != "" {
		return e.clusterClaim(ctx)
	}
	if e.c.DataDir == "" {
		return skip("bucket.claim", "data_dir is not set")
	}
	s, err := gateway.Stand(ctx, e.fs, e.c, e.bucket)
	switch {
	case tiers.KindOf(err) == tiers.CorruptMessage, tiers.KindOf(err) == tiers.StorageFailed:
		return ok("bucket.claim", "%v", err).fail("a node cannot start until this is fixed")
	case err != nil:
		return unreachable("bucket.claim", e.bucket.String(), err)
	}
	c := evaluateStanding(s, e.c.DataDir, e.running.held)
	if e.c.AutoRebuild && s.Claim != nil && !e.running.held && !e.bucket.Caps().SingleWriter {
		return withAutoRebuild(c, s)
	}
	return c
}

// withAutoRebuild adjusts the claim check c of a stopped node for auto_rebuild.
func withAutoRebuild(c Check, s gateway.Standing) Check {
	canBeVacant := s.Claim.Released || s.Claim.LeaseMs > 0
	switch {
	case s.New && canBeVacant:
		return ok("bucket.claim", "the data directory is empty and the bucket holds cluster %s", s.Claim.Cluster).
			warn("with auto_rebuild, serve restores the cluster from the bucket unless the previous node is still running; records that were never uploaded are not recovered")
	case !s.New && s.Known && !canBeVacant && !strings.HasPrefix(s.Claim.Instance, "rebuild-"):
		return c.fail("the node that owns the bucket sends no heartbeats, so auto_rebuild cannot detect whether it is running: make sure that it has stopped, then start and stop this node once without auto_rebuild")
	}
	return c
}

func evaluateStanding(s gateway.Standing, dataDir string, running bool) Check {
	c := ok("bucket.claim", "no cluster has used this bucket")
	const restoreAdvice = "the data directory is empty and the bucket holds a cluster: run `strandline recover " +
		"--bucket URL --data-dir %s` to restore it, or choose another prefix for a new cluster; " + control.RebuildWarning
	switch {
	case s.Claim != nil:
	case s.Left != "":
		if c.Found = "the bucket holds cluster " + s.Left + " but has no claim"; s.New {
			return c.fail(restoreAdvice, dataDir)
		}
		return c
	default:
		if s.Used {
			c.Found = "this data directory has used a bucket, but this one is empty or has lost cluster/"
			return c.fail(control.LostBucketAdvice)
		}
		return c
	}
	held := "was released"
	if !s.Claim.Released {
		held = "is held"
	}
	c.Found = fmt.Sprintf("the bucket claim of cluster %s %s (node %d, generation %d, since %s)",
		s.Claim.Cluster, held, s.Claim.Node, s.Claim.Generation, s.Claim.At.UTC().Format(time.RFC3339))
	switch {
	case s.Known && running:
		c.Found += ", by the node that runs on this data directory"
	case s.Known:
		c.Found += ", by this data directory"
	case s.New:
		return c.fail(restoreAdvice, dataDir)
	default:
		return c.fail("another data directory used the bucket last: use that directory, or run `strandline recover` on an " +
			"empty one (" + control.RebuildWarning + "); to return to this one with its local records, " +
			"stop the other node and run `strandline rebuild --in-place --take-over`")
	}
	return c
}

// settings checks the bucket's versioning and lifecycle rules, if they are readable.
func (e *checker) settings(ctx context.Context) Check {
	r, known := e.bucket.(remote.SettingsReader)
	if !known {
		return skip("bucket.settings", "%v", errors.ErrUnsupported)
	}
	s, err := r.Settings(ctx)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return skip("bucket.settings", "not applicable to this type of bucket")
	case err != nil:
		return skip("bucket.settings", "%v", err)
	}
	return evaluateSettings(s)
}

func evaluateSettings(s remote.Settings) Check {
	c := ok("bucket.settings", "")
	var found, advice []string
	status := OK
	add := func(st Status, what, todo string) {
		found, advice = append(found, what), append(advice, todo)
		if status != Failed {
			status = st
		}
	}
	for _, r := range s.Rules {
		if r.Tagged || !r.Concerns(s.Prefix) {
			continue
		}
		if r.Expires {
			add(Failed, fmt.Sprintf("lifecycle rule %q deletes objects of this prefix", r.ID),
				"limit the rule to other prefixes: it deletes live segments; use retention.ms and retention.bytes instead")
		}
		if len(r.Unknown) > 0 {
			add(Warn, fmt.Sprintf("lifecycle rule %q has elements with an unknown effect (%s)",
				r.ID, strings.Join(r.Unknown, ", ")),
				"make sure that the rule neither deletes nor archives current objects of this prefix")
		}
		if i := slices.IndexFunc(r.Moves, remote.Archived); i >= 0 {
			add(Failed, fmt.Sprintf("lifecycle rule %q moves objects of this prefix to %s", r.ID, r.Moves[i]),
				"limit the rule to other prefixes: objects in that storage class cannot be read until they are restored")
		}
		if slices.Contains(r.Moves, "INTELLIGENT_TIERING") {
			add(Warn, fmt.Sprintf("lifecycle rule %q moves objects of this prefix to INTELLIGENT_TIERING", r.ID),
				"make sure that the optional Archive Access and Deep Archive Access tiers are off: objects there cannot be read")
		}
		if r.AbortAfter > 0 && r.AbortAfter < minAbort {
			add(Warn, fmt.Sprintf("lifecycle rule %q aborts incomplete multipart uploads after %s", r.ID, r.AbortAfter),
				"change the rule to abort incomplete uploads after two days or more")
		}
	}
	if kept := keptVersions(s); s.Versioning == "Enabled" && len(kept) > 0 && s.Unread["lifecycle"] == nil {
		add(Warn, "versioning is enabled and no rule deletes all old versions under "+strings.Join(kept, " and "),
			"add a lifecycle rule that expires the noncurrent versions of the whole prefix, and retains none of them")
	}
	if s.Lock != nil {
		add(Warn, s.Lock.String(), "erased and expired records stay readable and billed until their lock ends, "+
			"whatever the lifecycle rules say; use a bucket without Object Lock if you must erase records")
	}
	if s.Versioning == "Enabled" {
		advice = append(advice, versioningAdvice)
	}
	unknown := s.Unread["versioning"] != nil && s.Unread["lifecycle"] != nil
	for _, part := range []string{"versioning", "lifecycle", "Object Lock"} {
		switch err := s.Unread[part]; {
		case err == nil:
		case errors.Is(err, errors.ErrUnsupported):
			found = append(found, "the store does not support "+part+" settings")
		default:
			unknown = true
			found = append(found, "the bucket's "+part+" settings cannot be read: "+short(err))
		}
	}
	if unknown && status == OK {
		status = Skipped
	}
	if c.Status = status; len(found) == 0 {
		found = []string{fmt.Sprintf("versioning %s, %s, no conflicts", orNone(s.Versioning), human.Count(len(s.Rules), "lifecycle rule"))}
	}
	c.Found, c.Advice = strings.Join(found, "; "), strings.Join(advice, "\n")
	return c
}

// keptVersions returns the prefixes of records under which some noncurrent versions never expire. Most objects are
// written once, so a rule that retains the newest versions of each key deletes no erased record.
func keptVersions(s remote.Settings) (kept []string) {
	for _, records := range []string{remote.TopicsPrefix, remote.WALPrefix} {
		expiresAll := func(r remote.LifecycleRule) bool {
			return r.Enabled && r.OldVersions && !r.KeepsVersions && !r.Filtered &&
				strings.HasPrefix(s.Prefix+records, r.Prefix)
		}
		if !slices.ContainsFunc(s.Rules, expiresAll) {
			kept = append(kept, s.Prefix+records)
		}
	}
	return kept
}

func orNone(s string) string {
	if s == "" {
		return "off"
	}
	return strings.ToLower(s)
}

// short returns a brief description of a read error.
func short(err error) string {
	if errors.Is(err, remote.ErrDenied) {
		return "access denied"
	}
	return err.Error()
}
