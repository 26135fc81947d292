package restore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestRestoreWithoutItsPolicyDoesNotFallBackToTheDefaultRetention(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{policy: "builtin:tiered-age", policy + ".config": `{"drop_local_ms":0,"expire_ms":31536000000}`})
	want := s.contents("t")
	s.remove("t")
	s.undo(client.NewRestore{Topic: "t", Configs: settings{policy: ""}})
	s.age(nil)
	s.wantContents("t", want)
}

func TestRestoreNamesADeletedDataSet(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	push := func() {
		_, err := s.Admin().PushDataSet(t.Context(), "gone", strings.NewReader("x\n"), "")
		must(t, err)
	}
	push()
	const pin = "strandline.compaction.policy.dataset"
	s.fill("t", settings{"cleanup.policy": "compact", "strandline.compaction.rules": "- drop: listed(key)", pin: "gone"})
	want := s.contents("t")
	s.remove("t")
	must(t, s.Admin().DeleteDataSet(t.Context(), "gone@1"))
	s.refuses(client.NewRestore{Topic: "t"}, "gone@1")
	push()
	s.undo(client.NewRestore{Topic: "t", Configs: settings{pin: "gone"}})
	s.wantContents("t", want)
}

func TestRestoreOfAnObjectFirstTopicWithPausedUploadsEnds(t *testing.T) {
	t.Parallel()
	const paused = "remote.log.copy.disable"
	s := start(t, nil)
	s.fill("t", settings{"diskless.enable": "true"})
	want := s.contents("t")
	s.set("t", paused+"=true", "local.retention.ms=-2", "local.retention.bytes=-2")
	s.remove("t")
	if r := s.undo(client.NewRestore{Topic: "t"}); !strings.Contains(fmt.Sprint(r.Notes), paused) {
		t.Errorf("%+v", r)
	}
	request := client.NewRestore{Topic: "t", As: "u", Configs: settings{paused: "true"}}
	_, err := s.Admin().RestoreTopic(t.Context(), request)
	must(t, err)
	if r := s.awaitRestore(client.RestoreFailed); !strings.Contains(r.Error, "all records were copied") {
		t.Fatalf("%+v", r)
	}
	s.wantContents("u", want)
}

func TestRestoreKeepsACorrectionThatRetainsMore(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", nil)
	want := s.contents("t")
	s.set("t", "retention.ms=365")
	s.after(time.Hour, nil)
	s.set("t", "retention.ms=31536000000")
	s.undo(client.NewRestore{Topic: "t", As: "back"})
	s.age(nil)
	s.wantContents("back", want)
}
