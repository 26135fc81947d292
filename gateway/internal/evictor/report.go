package evictor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/eviction"
	"github.com/strandline-io/strandline/tiers/local"
)

// wording returns the log field for a use, and the words that follow its size in an error.
func wording(u eviction.Use) (field, text string) {
	w := [eviction.Uses][2]string{
		eviction.Uploaded:    {"uploaded", "in uploaded segments"},
		eviction.Uploading:   {"uploading", "in segments that await upload (check copy.workers and the remote.* limits)"},
		eviction.Active:      {"active", "in active segments"},
		eviction.Busy:        {"busy", "in partitions that do not respond (check the disk)"},
		eviction.Unconfirmed: {"unconfirmed", "in segments that are not fully replicated yet"},
		eviction.Retrying:    {"retrying", "in partitions that retry an upload or eviction (check the bucket)"},
		eviction.Untiered: {
			"untiered", "in topics without remote storage " +
				"(set remote.storage.enable, with a bucket, or lower retention.*)",
		},
		eviction.Paused:      {"paused", "in topics whose uploads are paused (unset remote.log.copy.disable)"},
		eviction.UploadFails: {"upload_fails", "in partitions whose uploads fail (check the bucket)"},
		eviction.EvictionFails: {
			"eviction_fails", "in partitions whose remote copies cannot be verified or whose disk operations fail " +
				"(see the node's log)",
		},
		eviction.Transaction: {"transaction", "held by open transactions (see `strandline transaction list`)"},
		eviction.Replicas: {
			"replicas", "in segments whose upload waits for a leader or follower (see `strandline cluster status`)",
		},
		eviction.Switch: {
			"switch", "kept for lagging followers during a switch (lower strandline.switch.local.hold.bytes)",
		},
		eviction.TakeOver:  {"take_over", "kept until the node has verified the bucket after --take-over (see its log)"},
		eviction.Suspended: {"suspended", "kept while the node lacks the control database or the bucket's claim"},
		eviction.Disabled:  {"evict_disabled", "kept because disk.evict is false (lower local.retention.*)"},
	}[u]
	return w[0], w[1]
}

// uses returns the uses that hold any space, largest first.
func (p *plan) uses() (uses []eviction.Use) {
	for u := range eviction.Uses {
		if p.Usage[u].Bytes > 0 {
			uses = append(uses, u)
		}
	}
	slices.SortStableFunc(uses, func(a, b eviction.Use) int { return cmp.Compare(p.Usage[b].Bytes, p.Usage[a].Bytes) })
	return uses
}

// describe returns what holds the disk's space, or "" if it has plenty. Producers see the text, so
// it names no topics.
func (p *plan) describe(room local.Room) string {
	if p.disk.Ample() {
		return ""
	}
	var parts []string
	other := room.Total - room.Free - p.disk.Releasing
	for _, u := range p.uses() {
		_, text := wording(u)
		parts = append(parts, human.FormatSize(p.Usage[u].Bytes)+" "+text)
		other -= p.Usage[u].Bytes
	}
	if p.disk.Releasing > 0 {
		parts = append(parts, human.FormatSize(p.disk.Releasing)+" in deleted segments that are being read or freed")
	}
	const rest = " in indexes, preallocated space, partitions that are not open, and other files"
	parts = append(parts, human.FormatSize(max(other, 0))+rest)
	return "the disk has " + strings.Join(parts, ", ")
}

// fields returns the usage as log fields, with the largest partition of each use.
func (p *plan) fields(room local.Room) []any {
	fields := []any{"free_bytes", room.Free}
	if room.Inodes.Total > 0 {
		fields = append(fields, "free_inodes", room.Inodes.Free)
	}
	for _, u := range p.uses() {
		field, _ := wording(u)
		largest := p.owners[p.Usage[u].Largest].Identity().Name
		fields = append(fields, field+"_bytes", p.Usage[u].Bytes, field+"_largest", fmt.Sprint(largest))
	}
	return fields
}

const (
	logStepsEvery = time.Hour // a full cache is a normal state
	logDelayEvery = time.Minute
	delayedAfter  = time.Second
	warnDelayFor  = 10 * time.Second // delays recur with each upload, and a probe should not miss them
)

// reporter logs the state of a disk that is low on space, at limited rates.
type reporter struct {
	log                     hclog.Logger
	waitingSince            time.Time // zero if no write waited after the last round
	steps, delayed, blocked time.Time // when each event was last logged
	lastDelay               atomic.Pointer[delay]
}

// delay is a moment at which writes had waited for delayedAfter.
type delay struct {
	at       time.Time
	contents string
}

// Warnings reports that writes are being delayed, or just were. It is safe for concurrent use.
func (e *Evictor) Warnings() []string {
	d := e.report.lastDelay.Load()
	if d == nil || time.Since(d.at) > warnDelayFor {
		return nil
	}
	return []string{"writes are delayed until uploads have freed disk space; " + d.contents}
}

func (r *reporter) round(p *plan, room local.Room, waiting int) {
	now := time.Now()
	due := func(last *time.Time, every time.Duration) bool {
		if now.Sub(*last) < every {
			return false
		}
		*last = now
		return true
	}
	if waiting == 0 {
		r.waitingSince = time.Time{}
	} else if r.waitingSince.IsZero() {
		r.waitingSince = now
	}
	if len(p.Steps) > 0 && due(&r.steps, logStepsEvery) {
		r.log.Info("disk space is low; uploading and evicting segments before their local retention ends",
			p.fields(room)...)
	}
	if waiting > 0 && now.Sub(r.waitingSince) >= delayedAfter {
		r.lastDelay.Store(&delay{now, p.describe(room)})
		if due(&r.delayed, logDelayEvery) {
			r.log.Warn("delaying writes until uploads have freed disk space", p.fields(room)...)
		}
	}
	if !p.disk.Ample() && p.disk.Spare <= 0 && !p.Relief && due(&r.blocked, logDelayEvery) {
		r.log.Warn("disk space is low, and eviction cannot free enough", p.fields(room)...)
	}
}

func registerMetrics(reg prometheus.Registerer, gate *diskgate.Gate, disk *local.Disk) {
	auto := promauto.With(reg)
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "strandline_disk_waiting_writes", Help: "Writes that wait until uploads and eviction free disk space.",
	}, func() float64 { return float64(gate.Status().Waiting) })
	auto.NewCounterFunc(prometheus.CounterOpts{
		Name: "strandline_disk_wait_seconds_total", Help: "Time that writes have waited for disk space.",
	}, func() float64 { return gate.Status().Waited.Seconds() })
	auto.NewCounterFunc(prometheus.CounterOpts{
		Name: "strandline_disk_yield_seconds_total",
		Help: "Time for which uploads and reads from the bucket have paused for producers' syncs.",
	}, func() float64 { return disk.Yielded().Seconds() })
}
