package simulation

// The operator of a loss story, who does not know what has happened. It starts the nodes, and runs the commands that
// their refusals, a rebuild's report and the status print.

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// recovery is the state of the operator.
type recovery struct {
	harmed     bool            // a disk or the bucket was lost since the last recovery
	report     *rebuild.Report // of the last rebuild; may be nil
	reportText string
	rebuilt    bool // the nodes have yet to be compared with that report
	// beforeRebuild has the histories that were last served before it.
	beforeRebuild map[*lossPartition][]*entry
	// staleBackup means that the backup can be newer than the bucket. It serves for repairs, and is then replaced.
	staleBackup bool
	// checkedBucket is the bucket with which the story began, or the last recovery ended.
	checkedBucket *memory.Bucket
}

// recover ends every fault. Once `status --check` passes, every record that survives must be served.
func (s *lossStory) recover() {
	s.note("the operator recovers")
	s.endBucketFault()
	s.startAsAdvised(s.down()...)
	if m := s.abandoned; m != nil {
		// Its replacement, with the same ID and an empty disk, arrives only after service has resumed.
		// A follower cannot pass a gap in the bucket, which awaits all replicas, or one before a seal.
		s.settleWith(s.bucket == s.checkedBucket && !s.isSwitching())
		s.followStatus(func(c admin.Condition) bool { return c.Code == "partition-leaderless" })
		s.abandoned = nil
		s.startAsAdvised(m)
	}
	if s.rebuilt && strings.Contains(s.reportText, "`strandline verify`") {
		s.followStatus(func(c admin.Condition) bool { return c.Code == "partition-leaderless" })
		s.retry("verify", func() error { return s.runCommand("strandline verify") })
	}
	s.followStatus(func(c admin.Condition) bool {
		// These two warnings can become errors.
		return c.Severity == admin.SeverityError || c.Code == "partition-offline" || c.Code == "status-incomplete"
	})
	s.settle()
	s.require(len(s.served()) == len(s.logs), "the status passes although a partition has no leader")
	if s.rebuilt {
		s.confirmRebuild()
	}
	s.check()
	s.harmed, s.checkedBucket = false, s.bucket
	for _, p := range s.logs {
		p.recovered = false
	}
	if s.staleBackup {
		s.target, s.backup, s.staleBackup = memory.New(), nil, false
	}
}

// quotedCommand skips the advice to promote a backup, which is a step of its own.
var quotedCommand = regexp.MustCompile("`(strandline (?:recover|(?:rebuild|serve)[^`]*))`")

// startAsAdvised starts nodes. If they refuse, it runs the command that they name, and starts all of them.
func (s *lossStory) startAsAdvised(machines ...*machine) {
	for attempt := 0; ; attempt++ {
		advised := s.tryStart(machines)
		if len(advised) == 0 {
			s.noteSwitches()
			return
		}
		if attempt == 2 {
			s.obey(breachf("useless advice", "the nodes still refuse to start, and advise %q", advised))
		}
		// A node without a disk cannot know that the others have one.
		inPlace := slices.IndexFunc(advised, func(c string) bool { return strings.Contains(c, "--in-place") })
		command := advised[max(0, inPlace)]
		s.note("the operator runs %s", command)
		s.stopNodes(s.up()...)
		has := func(flag string) bool { return slices.Contains(strings.Fields(command), flag) }
		switch {
		case has("recover") && s.needsBackup(), !has("rebuild") && !has("recover") && s.hasWALBackup():
			s.recoverWithBackup()
		case has("recover"):
			s.runRecover(nil)
		case has("rebuild"):
			s.rebuild(gateway.RebuildDeps{
				InPlace: has("--in-place"), TakeOver: has("--take-over"), AcceptLoss: has("--accept-loss"),
			})
		default:
			s.equal(command, "strandline serve --take-over")
			s.takeOver()
		}
		machines = s.down()
	}
}

// tryStart leaves the nodes down that refuse with a command, and returns those commands.
func (s *lossStory) tryStart(machines []*machine) (advised []string) {
	for _, m := range machines {
		s.note("starting %s", m.name)
		m.refusal.Store(nil)
		m.release()
		m.release = nil
		m.supervise()
	}
	for _, m := range machines {
		s.retry("the start of "+m.name, func() error {
			refusal := m.refusal.Load()
			switch {
			case m.running() != nil:
				return nil
			case refusal == nil:
				return errors.New("it is still starting")
			case !quotedCommand.MatchString((*refusal).Error()):
				return *refusal // its service manager tries again
			}
			advised = append(advised, quotedCommand.FindStringSubmatch((*refusal).Error())[1])
			s.killNodes((*mem.FS).KillCopy, m)
			return nil
		})
	}
	return advised
}

// hasWALBackup reports whether the backup can have records that only `recover --backup` restores. The operator leaves
// other records to a repair, so that the stories have those too.
func (s *lossStory) hasWALBackup() bool { return s.backup != nil && s.hasObjectFirst() }

// needsBackup reports whether the plan of a recovery asks for such a backup.
func (s *lossStory) needsBackup() bool {
	if !s.hasWALBackup() {
		return false
	}
	run := s.newRecoverRun(nil)
	run.dryRun = true
	database := s.database.Load()
	defer s.database.Store(database) // a dry run needs no new one
	return strings.Contains(planText(s.applyRecover(run)), "repeat this command with --backup")
}

func (s *lossStory) recoverWithBackup() {
	s.runRecover(s.target)
	if s.bucket == s.target {
		s.useBackup()
		s.staleBackup = false
		s.noteLoss()
	}
}

// takeOver starts the first node with `serve --take-over`.
func (s *lossStory) takeOver() {
	s.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = true }
	advised := s.tryStart(s.down()[:1])
	s.intercept = nil
	if len(advised) > 0 {
		s.obey(breachf("useless advice", "the take-over fails, and advises %q", advised))
	}
	s.saved = nil
}

// runRecover is `strandline recover --yes` with an optional backup, while all nodes are down.
func (s *lossStory) runRecover(backup *memory.Bucket) {
	plan := s.applyRecover(s.newRecoverRun(backup))
	if plan.Rebuild != nil {
		s.noteRebuild(plan.Rebuild, planText(plan))
	}
	s.saved = nil // the copies belong to the state that it has replaced
}

// rebuild is `strandline rebuild`, while all nodes are down.
func (s *lossStory) rebuild(deps gateway.RebuildDeps) {
	report, text := s.runRebuild(deps)
	s.noteRebuild(&report, text)
	s.saved = nil // the copies belong to the database that it has replaced
}

func (s *lossStory) noteRebuild(report *rebuild.Report, text string) {
	s.report, s.reportText, s.rebuilt = report, text, true
	s.layout++
	s.beforeRebuild = map[*lossPartition][]*entry{}
	for _, p := range s.logs {
		s.beforeRebuild[p] = p.served
	}
}

// confirmRebuild compares the nodes with the report. It then corrects the settings and resumes deletion, as the report
// advises, but only after retention has had its chance to delete what it must not.
func (s *lossStory) confirmRebuild() {
	s.sleep(s.machines[0].config().RetentionCheck + time.Second)
	var want, got []string
	for _, p := range s.logs {
		start, end := s.read(p)
		got = append(got, describeLog(s.report, p.topic.name, p.index, start, end))
		s.obey(s.judgeGaps(p, start))
	}
	for _, p := range s.report.Partitions {
		want = append(want, describeLog(s.report, p.Topic, p.Index, int64(p.LogStart), int64(p.LogEnd)))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		s.obey(breachf("wrong report", "the nodes serve %q, and the rebuild reported %q", got, want))
	}
	s.rebuilt = false
	s.configureAll(settings{"retention.ms": "-1"})
	s.retry("the end of the suspension", s.resumeDeletion)
}

// judgeGaps checks that the report's gaps are exactly where records are missing now, unless a backup has filled them.
// The report of a rebuild in place covers only the bucket.
func (s *lossStory) judgeGaps(p *lossPartition, start int64) error {
	for _, reported := range s.report.Partitions {
		if s.report.InPlace || reported.Topic != p.topic.name || reported.Index != p.index {
			continue
		}
		backup := p.inBucket(s.target, false)
		for _, e := range s.beforeRebuild[p] {
			if e.offset < start || !p.current(e) || backup.records[e] {
				continue
			}
			inGap := slices.ContainsFunc(reported.Gaps, func(g rebuild.Gap) bool {
				return int64(g.Start) <= e.offset && e.offset < int64(g.End)
			})
			if inGap == slices.Contains(p.served, e) {
				return breachf("wrong report", "%s serves %s, but the rebuild reported the gaps %v", p,
					describeEntries(p.served), reported.Gaps)
			}
		}
	}
	return nil
}

// describeLog omits the offsets after a rebuild in place, whose report covers only the bucket.
func describeLog(r *rebuild.Report, topic string, index int32, start, end int64) string {
	if r.InPlace {
		return fmt.Sprintf("%s/%d", topic, index)
	}
	return fmt.Sprintf("%s/%d [%d,%d)", topic, index, start, end)
}

// judgeRollback checks the report of a rebuild from a bucket that was older than the database.
func (s *lossStory) judgeRollback() error {
	if strings.Contains(s.reportText, "nothing is missing") {
		return breachf("wrong report", "the bucket lacked a change of the settings: %s", s.reportText)
	}
	return nil
}

// followStatus works on the first of the selected conditions, until none is left.
func (s *lossStory) followStatus(selected func(admin.Condition) bool) {
	pending := func() (*admin.Condition, error) {
		status, err := s.api().Status(s.ctx)
		if i := slices.IndexFunc(status.Conditions, selected); i >= 0 {
			return &status.Conditions[i], nil
		}
		return nil, err
	}
	// lasts reports whether a condition is still the first one after the nodes have had time to end it.
	lasts := func(c *admin.Condition, wait time.Duration) bool {
		for deadline := time.Now().Add(wait); s.sleep(wait / 8); {
			status, _ := s.api().Status(s.ctx)
			first := slices.IndexFunc(status.Conditions, selected)
			same := func(now admin.Condition) bool { return now.Code == c.Code && slices.Equal(now.Next, c.Next) }
			// Several nodes can report the same code, in any order.
			if first < 0 || status.Conditions[first].Code != c.Code || !slices.ContainsFunc(status.Conditions, same) {
				return false
			}
			if time.Now().After(deadline) {
				return true
			}
		}
		return false
	}
	for deadline := time.Now().Add(patience); ; {
		c, err := pending()
		if c == nil && err == nil {
			return
		}
		if !s.sleep(100*time.Millisecond) || time.Now().After(deadline) {
			s.obey(breachf("useless advice", "the status still has %+v; the last error was %v", c, err))
		}
		for i := 0; c != nil && i < len(c.Next); i++ {
			step, wait := c.Next[i], lease/2
			if step.AcceptsLoss {
				wait = 2 * lease
			}
			if !lasts(c, wait) {
				break
			}
			if step.AcceptsLoss && !s.harmed {
				s.obey(breachf("needless loss", "no record was destroyed, but the status has %+v", c))
			}
			s.note("the operator runs %s, because %s", step.Command, c.Cause)
			if err := s.runCommand(step.Command); err != nil {
				s.note("the command failed: %v", err)
			}
		}
	}
}

// runCommand sends the requests of a command that the product has advised.
func (s *lossStory) runCommand(command string) (errs error) {
	words := strings.Fields(command)[1:]
	is := func(name ...string) bool { return len(words) >= len(name) && slices.Equal(words[:len(name)], name) }
	if is("recover") && !slices.Contains(words, "--backup") {
		if s.serial%2 == 0 { // the others take the election that follows
			for _, p := range s.logs {
				p.recovered = p.recovered || s.lostLastDisk(p)
			}
			s.stopNodes(s.up()...)
			s.runRecover(nil)
			s.startAsAdvised(s.down()...)
		}
		return nil
	}
	named := slices.DeleteFunc(slices.Clone(s.logs), func(p *lossPartition) bool {
		return !slices.Contains(words, p.topic.name) && !slices.Contains(words, fmt.Sprint(p.topic.name, "/", p.index))
	})
	if len(named) == 0 {
		named = s.logs
	}
	for _, p := range named {
		var err error
		switch {
		case is("status"), is("doctor"), is("topic", "describe"): // they change nothing
		case is("cluster", "remove"): // only for a node that is gone for good, and these all return
		case is("verify"):
			_, err = s.verifyPartition(p, slices.Contains(words, "--deep"))
		case is("bucket", "copy", "BACKUP", "--repair"):
			err = s.repairPartition(p)
		case is("topic", "reopen") && slices.Contains(words, "--accept-loss"):
			err = s.consent(p, func() error { return s.api().Reopen(s.ctx, p.topic.name, p.index, true) })
		case is("topic", "elect"):
			err = s.electUncleanly(p)
		case is("topic", "switch") && slices.Contains(words, "--force-phase2"):
			err = s.forceSwitch(p, words[slices.Index(words, "--partition")+1])
		case is("topic", "reopen"):
			err = s.api().Reopen(s.ctx, p.topic.name, p.index, false)
		default:
			s.require(false, "the operator of stories does not know %q", command)
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// lostLastDisk reports whether p has no leader although its last one runs, which must then have lost its disk.
func (s *lossStory) lostLastDisk(p *lossPartition) bool {
	if s.single() || len(s.inSync(p)) > 0 {
		return false
	}
	last := p.row().Leader
	return slices.ContainsFunc(s.up(), func(m *machine) bool { return m.nodeID() == last })
}

// consent sends a request that holds an unclean election if p has no leader.
func (s *lossStory) consent(p *lossPartition, request func() error) error {
	if p.objectFirst || len(s.inSync(p)) > 0 {
		return request()
	}
	left := s.survey(p, s.replicas(p, s.up()))
	err := request()
	switch {
	case len(s.inSync(p)) == 0: // the request can also fail after the election
	case s.rebuilt || p.recovered: // the election only finds the last leader again, so what it discarded stays discarded
		p.lose(left)
	default:
		p.electUncleanly(left)
	}
	return err
}

func (s *lossStory) verifyPartition(p *lossPartition, deep bool) (got admin.Verified, err error) {
	for err == nil && got.Next >= 0 {
		got, err = s.api().Verify(s.ctx, p.topic.name, p.index, admin.Verify{From: got.Next, Deep: deep})
	}
	return got, err
}

// repairPartition is `bucket copy --repair`.
func (s *lossStory) repairPartition(p *lossPartition) error {
	if s.backup == nil {
		return errors.New("there is no backup")
	}
	found, err := s.verifyPartition(p, false)
	name := tiers.TopicPartition{Topic: p.topic.name, Partition: p.index}
	repair := s.newRepair()
	_, failures := repair.Segments(s.ctx, name, found.Unreadable, func(string) {})
	if containing(failures, "repeat with --trust-backup") == nil { // the losses of a story precede its recovery
		repair.Trusted = true
		found, err = s.verifyPartition(p, false)
		_, failures = repair.Segments(s.ctx, name, found.Unreadable, func(string) {})
	}
	return errors.Join(append(failures, err)...)
}
