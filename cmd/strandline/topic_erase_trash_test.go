package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	erasedCustomer = "ana@example.org"
	byCustomer     = `{"by":"` + erasedCustomer + `"}`
)

// fillUndoably creates a topic with a trash, which has a segment for each list of KEY=VALUE.
func (s *shell) fillUndoably(topic, settings string, segments ...string) {
	s.t.Helper()
	s.expect(0, "topic create "+topic+" --set file.delete.delay.ms=0 --set strandline.undo.ms=3600000 "+settings)
	for _, segment := range segments {
		var records []client.Record
		for text := range strings.FieldsSeq(segment) {
			key, value, _ := strings.Cut(text, "=")
			records = append(records, keyed(key, value))
		}
		if _, err := client.New(s.admin, nil).ProduceTo(s.t.Context(), topic, 0, records...); err != nil {
			s.t.Fatal(err)
		}
		s.expect(0, "topic roll "+topic+"/0")
	}
}

func (s *shell) eraseCustomer(code int, args string, parts ...string) {
	s.t.Helper()
	s.with(erasedCustomer).expect(code, "topic erase --keys-file - "+args, parts...)
}

func (s *shell) wantCustomerInNoObject() {
	s.t.Helper()
	for _, key := range s.bucket.Keys("") {
		if raw, _ := s.bucket.Bytes(key); bytes.Contains(raw, []byte(erasedCustomer)) {
			s.t.Errorf("%s holds the customer", key)
		}
	}
}

func TestEraseCoversTheTrash(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ removal, then, target string }{
		"deleted":   {"topic delete t", "", "t"},
		"by prefix": {"topic delete t", "", "--topic-prefix t"},
		"recreated": {"topic delete t", "topic create t", "t"},
		"purged":    {"topic purge t", "", "t"},
		"trimmed":   {"topic trim t/0 --to 3", "", "t"},
		"a source":  {"topic delete t", "topic restore t --as copy", "copy"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShell(t)
			s.fillUndoably("t", "", "a=1", erasedCustomer+"=2 b=3", "c=4")
			s.expect(0, c.removal+" --yes")
			if c.then != "" {
				s.expect(0, c.then)
			}
			const loss = "loses 1 matching record"
			s.eraseCustomer(0, c.target+" --dry-run", loss)
			s.eraseCustomer(0, c.target+" --yes --wait", "is complete", loss)
			all, err := client.New(s.admin, nil).Erasures(t.Context())
			if err != nil || all[0].Trash != (client.EraseTrash{Records: 1}) {
				t.Errorf("the request has the counts %+v: %v", all, err)
			}
			s.wantCustomerInNoObject()
			s.expect(0, "trash list t", "before an erasure")
			s.expect(0, "topic restore t --as c", "stay erased")
			s.holds("0:1", "2:3", "3:4")
		})
	}
}

func TestEraseReadsTheTrashWithItsOwnSettings(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.fillUndoably("t", "--set cleanup.policy=compact --set min.compaction.lag.ms=3600000",
		`a={"by":"guest"}`, `b={"by":"bo"}`, "a="+byCustomer, `c={"to":"`+erasedCustomer+`"}`)
	s.expect(0, "topic delete t --yes")
	s.expect(0, "topic create t")
	s.eraseCustomer(1, "t --field by --yes --wait", "is incomplete", "t:field=to")
	all, err := client.New(s.admin, nil).Erasures(t.Context())
	if err != nil || len(all) != 2 || all[0].TopicID == all[1].TopicID {
		t.Errorf("an import of the earlier topic's backup would miss the request: %+v, %v", all, err)
	}
	s.eraseCustomer(0, "t --field to --yes --wait", "is complete")
	s.expect(0, "topic restore t --as c")
	s.holds(`1:{"by":"bo"}`)
}

func TestEraseSparesTheLiveLogOfASource(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.fillUndoably("c", "", erasedCustomer+"=1", erasedCustomer+"=2 b=3")
	s.expect(0, "topic trim c/0 --to 2 --yes")
	s.expect(0, "topic restore c --as copy")
	s.eraseCustomer(0, "c --dry-run", "not removed: the records of topic copy")
	s.expect(0, "topic config c --set strandline.legal.hold=true")
	s.eraseCustomer(1, "copy --yes", "its trash is on legal hold")
	s.expect(0, "topic config c --unset strandline.legal.hold --yes")
	s.eraseCustomer(0, "copy --yes --wait", "is complete", "not removed: the records of topic c,")
	s.expect(0, "topic restore c --as again")
	if got := s.must("topic", "consume", "again"); got != "2\n3\n" {
		t.Errorf("the restore has %q, want only the records of the live segment", got)
	}
	s.eraseCustomer(0, "c --yes --wait", "is complete")
	s.eraseCustomer(0, "again --yes --wait", "is complete")
	s.wantCustomerInNoObject()
	s.holds("2:3")
}

func TestEraseFollowsItsTopicIntoTheTrash(t *testing.T) {
	t.Parallel()
	s, hold := newShell(t), make(chan struct{})
	s.fillUndoably("t", "--set diskless.enable=true", "a="+byCustomer)
	s.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: "datasets/", Sticky: true, Hold: hold})
	s.eraseCustomer(0, "t --field by --yes --skip-count")
	s.expect(0, "topic delete t --dry-run", "an undo is refused for now", "covers its trash")
	s.expect(0, "topic delete t --yes", "an undo is refused for now")
	s.expect(1, "topic restore t", "covers its trash")
	close(hold)
	s.expect(0, "topic erase --status --wait", "is complete", "1 matching record")
	s.wantCustomerInNoObject()
}

func TestEraseCancelsARunningRestore(t *testing.T) {
	t.Parallel()
	s, hold := newShell(t), make(chan struct{})
	s.fillUndoably("t", "", "a="+byCustomer, "b={}")
	s.expect(0, "topic delete t --yes")
	s.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: remote.TopicsPrefix, Sticky: true, Hold: hold})
	if _, err := client.New(s.admin, nil).RestoreTopic(t.Context(), client.NewRestore{Topic: "t", As: "c"}); err != nil {
		t.Fatal(err)
	}
	s.eraseCustomer(0, "t --field by --yes --skip-count")
	close(hold)
	s.expect(0, "topic erase --status --wait", "is complete")
	s.wantCustomerInNoObject()
	s.expect(0, "topic restore t --as c")
	s.holds("1:{}")
}

func TestEraseCoversTheTrashOfADeletedCopy(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.fillUndoably("t", "", erasedCustomer+"=1")
	s.expect(0, "topic delete t --yes")
	s.expect(0, "topic restore t --as copy")
	s.expect(0, "topic delete copy --yes")
	s.eraseCustomer(0, "t --yes --wait", "is complete")
	s.wantCustomerInNoObject()
}

func TestEraseDropsAndCountsUndecodableTrash(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.fillUndoably("t", "", "a="+byCustomer+` b={"by c={"by":"bo"}`)
	s.expect(0, "topic delete t --yes")
	s.eraseCustomer(0, "t --field by --yes --wait", "is complete", "1 matching record and 1 other record")
	s.expect(0, "topic restore t --as c")
	s.holds(`2:{"by":"bo"}`)
}

func TestEraseRemovesOnlyTheTrimmedValuesOfAMatchingSurvivor(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.fillUndoably("t", "--set cleanup.policy=compact,delete --set min.compaction.lag.ms=3600000",
		`a={"by":"guest"} b={"by":"bo"}`, "a="+byCustomer)
	s.expect(0, "topic trim t/0 --to 2 --yes")
	s.eraseCustomer(0, "t --field by --yes --wait", "is complete")
	s.expect(0, "topic restore t --as c")
	s.holds(`1:{"by":"bo"}`)
}

func TestEraseRemovesWhatItsDryRunCounted(t *testing.T) {
	t.Parallel()
	const guest, other = `a={"by":"guest"}`, `b={"by":"bo"}`
	const compacted = "--set cleanup.policy=compact,delete --set min.compaction.lag.ms=3600000"
	type counts struct {
		records, others int64
		trash           client.EraseTrash
	}
	for name, c := range map[string]struct {
		settings string
		segments []string
		want     counts
	}{
		"a segment across the log start": {
			"",
			[]string{"a=" + byCustomer + " " + other + " c=" + byCustomer},
			counts{1, 0, client.EraseTrash{Records: 1}},
		},
		"trimmed values of a matching survivor": {
			compacted,
			[]string{guest + " " + other, guest + " a=" + byCustomer},
			counts{1, 1, client.EraseTrash{OtherRecords: 1}},
		},
		"such values in a segment across the log start": {
			compacted,
			[]string{guest + " " + other + " " + guest + " a=" + byCustomer},
			counts{1, 1, client.EraseTrash{OtherRecords: 1}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShell(t)
			s.fillUndoably("t", c.settings, c.segments...)
			s.expect(0, "topic trim t/0 --to 2 --yes")
			for _, flags := range []string{"--dry-run", "--yes --wait"} {
				line := "topic erase t --keys-file - --field by --json " + flags
				e := decode[client.EraseReceipt](t, s.with(erasedCustomer).must(strings.Fields(line)...)).Topics[0]
				if got := (counts{e.Records, e.OtherRecords, e.Trash}); got != c.want {
					t.Errorf("%s: the counts are %+v, want %+v", flags, got, c.want)
				}
				if left := s.bucket.Keys("datasets/"); len(left) > 0 {
					t.Errorf("%s has left %q", flags, left)
				}
			}
			s.wantCustomerInNoObject()
		})
	}
}
