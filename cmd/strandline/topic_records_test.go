package main

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/bubble"
)

func (s *shell) with(stdin string) *shell {
	return &shell{t: s.t, admin: s.admin, stdin: strings.NewReader(stdin)}
}

func TestProduceAndConsume(t *testing.T) {
	s := newShell(t)
	s.with("\ufeffa\t1\r\nb\t\xff\x1b\rc\t\nd\tx\ty").must("topic", "produce", "orders/1", "-K", `\t`, "-H", "h=v")
	for args, want := range map[string]string{
		"orders/1 -K =":           "a=1\nb=\xff\x1b\nc=\nd=x\ty\n",
		"orders -n 5":             "v\nv\nv\nv\n1\n",
		"orders --from -1":        "v\nx\ty\n",
		"orders/1 --from 2":       "\nx\ty\n",
		"orders --from latest":    "",
		"orders --since 1h -n 1":  "1\n",
		"orders/0 --since 500000": "v\nv\n",
	} {
		if got := s.must(strings.Fields("topic consume " + args)...); got != want {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
	s.must("topic", "create", "copy", "-p", "2")
	dump := s.must("topic", "consume", "orders/1", "--json")
	s.with(dump+"\n").must("topic", "produce", "copy/1", "--format", "json")
	if got := s.must("topic", "consume", "copy", "--json"); got != dump || !strings.Contains(got, `[{"key":"h","value":"v"}]`) {
		t.Errorf("got %s, want %s", got, dump)
	}

	var many strings.Builder
	for i := range 2*batchRecords + 1 {
		fmt.Fprintln(&many, i)
	}
	s.with(many.String()).must("topic", "produce", "copy/0")
	if got := s.must("topic", "consume", "copy/0"); got != many.String() {
		t.Errorf("got %d bytes, want %d", len(got), many.Len())
	}
}

func TestRecordCommandErrors(t *testing.T) {
	s := newShell(t)
	s.with("a:1\nb\nc:3\n").rejected(1, "after 1 record: parse input line 2: the key separator", "topic", "produce", "orders", "-K", ":")
	s.with(strings.Repeat("x", maxInputLine+9)).rejected(1, "after 0 records: line 1 is longer", "topic", "produce", "orders")
	s.with("a").rejected(1, "line 1 was rejected", "topic", "produce", "orders/2")
	s.with("\xff\xfea\x00").rejected(1, "UTF-16", "topic", "produce", "orders")
	s.with(`{"id":1}`).rejected(1, `unknown field "id"`, "topic", "produce", "orders", "--format", "json")
	s.rejected(2, "only one of", "topic", "produce", "orders", "-k", "a", "-K", ":")
	s.rejected(2, "only one of", "topic", "consume", "orders", "--from", "1", "--since", "1h")
	s.rejected(1, "has 2 partitions", "topic", "consume", "orders/2")
}

func TestConsumeReportsDeletedOffsets(t *testing.T) {
	s := newShell(t)
	s.must("topic", "trim", "orders/0", "--to", "3", "--yes")
	if out, errs, _ := s.run("topic", "consume", "orders", "--from", "1"); out != "v\n" || errs != "orders/0: skipped 2 deleted offsets\n" {
		t.Errorf("%q, %q", out, errs)
	}
}

type writerFunc func(string)

func (f writerFunc) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }

func TestFollowSeesNewRecordsAndStopsAtAPurge(t *testing.T) {
	s, cmd, got := newShell(t), root(), ""
	cmd.SetArgs([]string{"topic", "consume", "orders", "--from", "-1", "-f", "-n", "3", "--admin", s.admin})
	cmd.SetOut(writerFunc(func(text string) {
		if got += text; text == "v\n" {
			s.with("new").must("topic", "produce", "orders/1")
			return
		}
		s.must("topic", "purge", "orders/1", "--yes")
		s.with("a\nb").must("topic", "produce", "orders/1")
	}))
	if err := cmd.ExecuteContext(t.Context()); got != "v\nnew\n" || !strings.Contains(fmt.Sprint(err), "was purged") {
		t.Errorf("%q, %v", got, err)
	}
}

func TestSegmentsOfATopic(t *testing.T) {
	s := newShell(t)
	wantMatches(t, s.must("segments", "orders"), `(?s)^orders/0\nBASE.*\n0 +2 +both.*\n\norders/1\nBASE`)
	var all []client.Segments
	if parse(t, s.must("segments", "orders", "--json"), &all); len(all) != 2 || all[0].Summary.LogEnd != 4 {
		t.Errorf("%+v", all)
	}
}

func TestProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var out strings.Builder
		stop := showProgress(t.Context(), &out, func(context.Context) string {
			return uploadProgress(client.TopicDetail{Detail: []client.Partition{{CopyLagBytes: 1}, {Index: 1, CopyLagBytes: 2048}, {Index: 2}}}, []int32{1, 2})
		})
		time.Sleep(5 * progressInterval / 2)
		stop()
		time.Sleep(progressInterval)
		if out.String() != strings.Repeat("uploading: 2.0 KiB left, 1 of 2 partitions done\n", 2) {
			t.Error(out.String())
		}
	})
}

func FuzzRecordLine(f *testing.F) {
	f.Add(`{"partition":1,"key_base64":"/w==","value":{"a": "<"},"headers":[{"key":""}],"timestamp":1}`)
	f.Fuzz(func(t *testing.T, line string) {
		if r, err := decodeRecord(line); err == nil {
			if again, err := decodeRecord(encodeRecord(0, r)); err != nil || !reflect.DeepEqual(r, again) {
				t.Errorf("%+v became %+v, %v", r, again, err)
			}
		}
	})
}
