package recovery

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/compare"
)

func TestChoose(t *testing.T) {
	const usable, outdated, corrupt = DatabaseUsable, DatabaseOutdated, DatabaseCorrupt
	const same, older, newer, diverged = compare.Same, compare.Older, compare.Newer, compare.Diverged
	live := func(age compare.Order) Copy { return Copy{State: Live, Age: age} }
	round := func(age compare.Order) Copy { return Copy{State: Round, Age: age} }
	held := func(age compare.Order, by Holder) Copy { return Copy{State: Live, Age: age, Holder: by} }
	resumed := func(age compare.Order) Copy { return Copy{State: Live, Age: age, Interrupted: true} }
	node := func(database DatabaseState, bucket, backup Copy, age compare.Order) Facts {
		return Facts{Logs: true, Database: database, Bucket: bucket, Backup: backup, BucketAge: age}
	}
	noLogs := func(f Facts) Facts { f.Logs = false; return f }
	shared := func(f Facts) Facts { f.Shared = true; return f }
	occupied := func(f Facts) Facts { f.Shared, f.Occupied = true, true; return f }
	refuse := func(why Refusal) Choice { return Choice{Action: Refuse, Refusal: why} }
	fromBackup := func(c Choice) Choice { c.FromBackup = true; return c }
	var (
		none, empty, bare = Copy{}, Copy{State: Empty}, Copy{State: Bare}
		left              = Copy{State: Round, Left: true}
		unclaimed         = Copy{State: Bare, Age: older, Unclaimed: true}
		start, takeOver   = Choice{Action: Start}, Choice{Action: TakeBucket}
		rebuild, inPlace  = Choice{Action: Rebuild}, Choice{Action: Rebuild, InPlace: true}
		promote           = Choice{Action: Rebuild, FromBackup: true, Promote: true}
		promoteInPlace    = Choice{Action: Rebuild, FromBackup: true, Promote: true, InPlace: true}
		keep              = Choice{Action: Rebuild, Promote: true, InPlace: true, KeepDatabase: true}
	)
	for name, c := range map[string]struct {
		facts Facts
		want  Choice
	}{
		"healthy":                  {node(usable, live(same), round(older), newer), start},
		"a damaged snapshot":       {node(usable, live(compare.Unknown), round(older), compare.Unknown), start},
		"a forgotten backup":       {node(usable, live(same), round(older), compare.Forgotten), refuse(CopiesDiverged)},
		"only the logs are lost":   {noLogs(node(usable, live(same), none, 0)), start},
		"lost disk":                {noLogs(node(DatabaseLost, held(0, Unproven), none, 0)), rebuild},
		"old database, no logs":    {noLogs(node(usable, held(newer, Stranger), none, 0)), rebuild},
		"corrupt, no logs":         {noLogs(node(corrupt, live(0), none, 0)), inPlace},
		"lost database":            {node(DatabaseLost, live(0), round(0), newer), inPlace},
		"disk snapshot":            {node(usable, held(newer, SameLine), none, 0), inPlace},
		"the disk is the newest":   {node(outdated, live(same), none, 0), inPlace},
		"older bucket":             {node(usable, held(older, SameLine), none, 0), takeOver},
		"older bucket and disk":    {Facts{Logs: true, ShortLogs: true, Database: usable, Bucket: live(older)}, keep},
		"released records":         {Facts{Database: usable, Bucket: Copy{State: Live, Age: older, Released: true}}, keep},
		"an even older backup":     {node(usable, live(older), round(older), newer), takeOver},
		"lost starts":              {node(usable, held(same, Unproven), none, 0), takeOver},
		"lost metadata":            {node(usable, bare, round(older), 0), takeOver},
		"lost bucket":              {node(usable, empty, round(older), 0), fromBackup(keep)},
		"a newer backup":           {node(usable, live(older), round(same), older), fromBackup(keep)},
		"the backup is the URL":    {node(usable, round(older), none, 0), keep},
		"only backup and logs":     {node(usable, empty, round(newer), 0), promoteInPlace},
		"only the backup":          {noLogs(node(DatabaseLost, empty, round(0), 0)), promote},
		"interrupted promotion":    {node(usable, empty, resumed(older), 0), fromBackup(keep)},
		"interrupted at its end":   {node(usable, empty, resumed(newer), 0), fromBackup(inPlace)},
		"finished promotion":       {node(usable, live(older), live(same), older), fromBackup(start)},
		"cluster, older bucket":    {occupied(node(usable, live(older), none, 0)), takeOver},
		"cluster, lost database":   {shared(node(DatabaseLost, live(0), none, 0)), inPlace},
		"cluster, lost bucket":     {shared(node(usable, empty, round(older), 0)), fromBackup(keep)},
		"cluster, halted":          {occupied(node(outdated, live(same), none, 0)), refuse(NeedsEmptyDatabase)},
		"cluster, older than disk": {shared(node(outdated, live(older), none, 0)), keep},
		"cluster, lost metadata":   {shared(node(usable, unclaimed, round(older), 0)), keep},
		"cluster, old control URL": {occupied(node(usable, held(diverged, Stranger), none, 0)), refuse(ClaimedElsewhere)},
		"restored objects":         {node(usable, Copy{State: Live, Age: same, Unlisted: true}, none, 0), keep},
		"running":                  {Facts{Running: true}, refuse(StillRunning)},
		"mistyped bucket":          {node(usable, empty, none, 0), refuse(BucketEmpty)},
		"mistyped backup":          {node(usable, live(same), empty, 0), refuse(BackupEmpty)},
		"foreign bucket":           {node(usable, Copy{State: Live, Foreign: true}, none, 0), refuse(ForeignBucket)},
		"foreign backup":           {node(usable, empty, Copy{State: Round, Foreign: true}, 0), refuse(ForeignBackup)},
		"diverged copies":          {node(usable, live(same), round(older), diverged), refuse(CopiesDiverged)},
		"incomparable copies":      {node(DatabaseLost, bare, round(0), 0), refuse(CopiesDiverged)},
		"diverged database":        {node(usable, live(diverged), none, 0), refuse(DatabaseDiverged)},
		"diverged disk":            {node(usable, empty, left, 0), fromBackup(refuse(OtherHistory))},
		"rebuilt elsewhere":        {node(usable, held(newer, Stranger), none, 0), refuse(ClaimedElsewhere)},
		"lost starts and database": {node(DatabaseLost, held(0, Unproven), none, 0), refuse(ClaimedElsewhere)},
	} {
		if got := Choose(c.facts); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
