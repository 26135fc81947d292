package released

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/binary"
)

// ageOf returns the retention time, in milliseconds, that now reaches back to some days after
// the fixture's records.
func ageOf(days int) int64 {
	return time.Since(time.UnixMilli(firstTime).AddDate(0, 0, days)).Milliseconds()
}

func TestWrongHeadersDoNotExpireRecords(t *testing.T) {
	n := start(t)
	for topic, startOnceOld := range map[string]int64{
		"understated-local": 10, "understated-remote": 10,
		"missing-local": 0, "missing-remote": 0, // these age by their write time
	} {
		for _, step := range [][2]int64{{ageOf(-1), 0}, {ageOf(1), startOnceOld}} {
			n.run(fmt.Sprintf("topic config %s --yes --set retention.ms=%d", topic, step[0]))
			n.run("topic retain " + topic)
			n.checkRecords(topic, step[1], 10)
		}
	}
}

func TestWrongHeadersDoNotMisleadPolicies(t *testing.T) {
	const topic = "understated-remote"
	n := start(t)
	for _, step := range [][2]int64{{ageOf(-1), 0}, {ageOf(1), 10}} {
		n.run(fmt.Sprintf(`topic config %s --yes --set %s=keep --set %[2]s.max.percent=100 --set %[2]s.config={"expire_ms":%d}`, topic, "strandline.retention.policy", step[0]))
		for range 5 { // outlasts the probation
			n.run("topic retain " + topic)
		}
		n.checkRecords(topic, step[1], 10)
	}
}

func TestWrongHeadersDoNotMisleadTrims(t *testing.T) {
	n := start(t)
	for _, topic := range []string{"understated-local", "understated-remote", "missing-local", "missing-remote"} {
		trim := fmt.Sprintf("topic trim %s --yes --before %d", topic, fixtureRecord(topic, 7).Timestamp)
		_, errs, err := binary.Run(t.Context(), binary.Build(t), nil, strings.Fields(trim+" --to latest --admin "+n.admin)...)
		if err == nil || !strings.Contains(errs, "--allow-newer") {
			t.Errorf("%s --to latest: %v: %s", trim, err, errs)
		}
		n.run(trim)
		n.checkRecords(topic, 7, 10)
	}
}

// An unreadable segment ages by its write time, and size retention still applies to it.
func TestUnverifiableSegmentsAreKept(t *testing.T) {
	const topic = "understated-remote"
	dir := extract(t, "0.1.0/node") + "/stopped"
	must(t, filepath.WalkDir(dir+"/bucket", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		must(t, err)
		return os.WriteFile(path, bytes.ReplaceAll(b, []byte(topic+"-3"), []byte(topic+"-X")), 0o600)
	}))
	n := startIn(t, dir, 0)
	_, errs, err := binary.Run(t.Context(), binary.Build(t), nil, "topic", "trim", topic, "--yes", "--before", "2024-01-01", "--admin", n.admin)
	if err == nil || !strings.Contains(errs, "cannot read the timestamps of records that an earlier release stored") {
		t.Errorf("trim: %v: %s", err, errs)
	}
	n.run(fmt.Sprintf("topic config %s --yes --set retention.ms=%d", topic, ageOf(1)))
	n.run("topic retain " + topic)
	n.expect("topic describe --json "+topic, `"log_start": 0`)
	n.run("topic config --yes --set retention.bytes=0 " + topic)
	n.run("topic retain " + topic)
	n.checkRecords(topic, 10, 10)
}
