package compare

import (
	"reflect"
	"strings"
	"testing"
)

// claim parses a history in which a word such as "1a" stands for a holder whose journal ends at 5 and 2.
func claim(text string) *Claim {
	return ParseClaim(strings.NewReplacer(
		"1a", "1:aaaaaaaa:5:2", "1A", "1:aaaaaaaa:5:3", "1R", "1:aaaaaaaa:4:2", "1z", "1:eeeeeeee:5:2",
		"2b", "2:bbbbbbbb:5:2", "2c", "2:cccccccc:5:2", "3d", "3:dddddddd:5:2",
		"3z", "3:eeeeeeee:5:2", "4e", "4:ffffffff:5:2", "4z", "4:eeeeeeee:5:2",
	).Replace(text))
}

func TestHasLeft(t *testing.T) {
	const promoted, rebuilt = "1a copied:100 rebuilt:10 2b", "1a rebuilt:10 2b"
	for name, c := range map[string]struct {
		disk, bucket string
		want         bool
	}{
		"its own bucket":             {promoted, promoted, false},
		"a later rebuild":            {promoted, promoted + " rebuilt:5 3d", false},
		"a backup of its own":        {promoted, promoted + " copied:900", false},
		"the backup it began with":   {promoted, "1a copied:100", false},
		"that one, promoted again":   {promoted, "1a copied:100 rebuilt:10 2c", false},
		"an older backup":            {promoted, "1a copied:50", false},
		"a newer backup":             {promoted, "1a copied:101", true},
		"a newer backup, promoted":   {promoted, "1a copied:101 rebuilt:10 2c 3d", true},
		"the original":               {promoted, "1a", true},
		"the original, rebuilt":      {promoted, "1a rebuilt:10 2c", true},
		"the original, rolled back":  {promoted, "1R", false},
		"an interrupted promotion":   {promoted, "1a copied:100 rebuilt:10 2c rebuilt:10 3d", false},
		"a twin that has grown":      {promoted, "1a copied:100 rebuilt:10 2c rebuilt:11 3d", true},
		"after a further promotion":  {promoted + " copied:200 rebuilt:20 3d", "1a copied:101", true},
		"its database was kept":      {"1a copied:100 2b", "1A copied:101", false},
		"it missed the promotion":    {"1a", promoted, false},
		"a backup before a rebuild":  {rebuilt, "1a copied:100 rebuilt:9 2c", false},
		"an undone rebuild":          {rebuilt, "1a", false},
		"a later snapshot":           {rebuilt, "1A", true},
		"later records":              {rebuilt, "1a rebuilt:11 2c", true},
		"records of a deleted topic": {rebuilt, "1R rebuilt:11 2c", false},
		"a claim that is new":        {promoted, "1z", false},
		"no record on the disk":      {"", "1a", false},
		"no claim":                   {promoted, "", false},
	} {
		if got := claim(c.disk).HasLeft(claim(c.bucket)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestReuseIn(t *testing.T) {
	for name, c := range map[string]struct {
		disk, bucket string
		want         Reuse
	}{
		"its own bucket":           {"1a", "1a", NoReuse},
		"a later start":            {"1a", "1a 2b", NoReuse},
		"an unused promotion":      {"1a", "1a copied:100 rebuilt:11 2b", NoReuse},
		"a promotion":              {"1a", "1a copied:100 rebuilt:10 2b", ReusedEpochs},
		"a rebuild":                {"1a", "1a 2b rebuilt:12 3d", ReusedOffsets},
		"one that lacks a start":   {"1a 2c", "1a rebuilt:10 2b", ReusedEpochs},
		"a claim that is new":      {"1a", "1z 2b", NoReuse},
		"beyond the history":       {"1a", "200:bbbbbbbb:0:0", ReusedEpochs},
		"one that lacks a change":  {"1:aaaaaaaa:9:0", "1:aaaaaaaa:8:0 rebuilt:10 2b", ReusedEpochs},
		"a backup of a lost claim": {"1z", "200:bbbbbbbb:0:0 copied:100", NoReuse},
		"no record on the disk":    {"", "1a rebuilt:10 2b", NoReuse},
	} {
		if got := claim(c.disk).ReuseIn(claim(c.bucket), 11); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestDirectoryRemembersItsRebuilds(t *testing.T) {
	own, other := claim("1a copied:100 rebuilt:10 2b 3d"), claim("1a copied:101")
	for _, next := range []string{"1a copied:100 2c", "1a copied:50 rebuilt:9 2c", "3d 4:ffffffff:0:0", "1z"} {
		disk := claim(next).Remembering(own)
		for range 200 {
			later := &Claim{Holder: NewHolder(disk.Generation+1, "later"), Earlier: []Holder{disk.Holder}}
			disk = ParseClaim(later.Remembering(disk).String())
		}
		if !disk.HasLeft(other) || disk.HasLeft(own) || disk.ReuseIn(own, 20) != NoReuse || len(disk.Earlier) > 6 {
			t.Errorf("%s: got %v", next, disk)
		}
	}
}

func TestPromotedBackupDivergesFromALaterRound(t *testing.T) {
	for live, want := range map[string]Order{
		"1a copied:100 rebuilt:10 2b": Diverged, "1a copied:101 rebuilt:10 2b": Newer, "1a copied:100 2b": Newer,
	} {
		if got := Stores(Store{Claim: claim(live)}, Store{Claim: claim("1a copied:101")}); got.Order != want {
			t.Errorf("%s: got %+v, want %v", live, got, want)
		}
	}
}

func FuzzParseClaim(f *testing.F) {
	f.Add("rebuilt:3 2:d4735e3a:8:5 copied:1767380000123 rebuilt:0 unknown:1 3:aaaaaaaa:0:0")
	f.Add("2:d4:8:5x copied: :")
	f.Fuzz(func(t *testing.T, text string) {
		if c := ParseClaim(text); c != nil && !reflect.DeepEqual(ParseClaim(c.String()), c) {
			t.Errorf("%v is read back as %v", c, ParseClaim(c.String()))
		}
	})
}
