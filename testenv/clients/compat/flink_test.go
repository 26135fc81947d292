package compat

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// flinkJob is a process that runs flink/Copy.java.
type flinkJob struct {
	ecosystem
	*process
	rest        string // the URL of Flink's REST API
	checkpoints string
}

// flink starts the copy job with a checkpoint interval and further settings. It never restarts by itself.
func (e ecosystem) flink(interval string, settings ...string) flinkJob {
	addr := free(e)
	_, port, _ := net.SplitHostPort(addr)
	j := flinkJob{ecosystem: e, rest: "http://" + addr, checkpoints: e.TempDir()}
	j.process = e.startJava("flink", append([]string{
		"-Djava.io.tmpdir=" + e.TempDir(), "../flink/Copy.java", e.addr, "restart-strategy.type=none",
		"rest.bind-address=127.0.0.1", "rest.bind-port=" + port,
		"jobmanager.bind-host=127.0.0.1", "taskmanager.bind-host=127.0.0.1",
		"execution.checkpointing.dir=file://" + j.checkpoints, "execution.checkpointing.interval=" + interval,
		"execution.checkpointing.min-pause=" + interval,
		"execution.checkpointing.externalized-checkpoint-retention=RETAIN_ON_CANCELLATION",
	}, settings...)...)
	return j
}

// restoreFrom returns the setting that starts a job from a checkpoint or savepoint.
func restoreFrom(dir string) string { return "execution.state-recovery.path=file://" + dir }

// call sends a request to the REST API, and decodes the response into out.
func (j flinkJob) call(method, path, body string, out any) {
	j.Helper()
	req, err := http.NewRequestWithContext(j.ctx, method, j.rest+path, strings.NewReader(body))
	j.must(err)
	resp, err := http.DefaultClient.Do(req)
	j.must(err)
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		j.Fatalf("%s %s: %s", method, path, resp.Status)
	}
	j.must(json.NewDecoder(resp.Body).Decode(out))
}

// path returns the path of the running job in the REST API.
func (j flinkJob) path() string {
	var listed struct{ Jobs []struct{ ID string } }
	j.call(http.MethodGet, "/jobs", "", &listed)
	return "/jobs/" + listed.Jobs[0].ID
}

// awaitCheckpoint waits until one more checkpoint is complete.
func (j flinkJob) awaitCheckpoint() {
	last := j.newestCheckpoint()
	j.await("a checkpoint", func() bool { return j.newestCheckpoint() != last })
}

// stopWithSavepoint returns the directory of the savepoint.
func (j flinkJob) stopWithSavepoint() string {
	var trigger struct {
		ID string `json:"request-id"`
	}
	var result struct {
		Status    struct{ ID string }
		Operation struct{ Location string }
	}
	path := j.path()
	j.call(http.MethodPost, path+"/stop", fmt.Sprintf(`{"targetDirectory":%q}`, "file://"+j.TempDir()), &trigger)
	j.await("the savepoint", func() bool {
		j.call(http.MethodGet, path+"/savepoints/"+trigger.ID, "", &result)
		return result.Status.ID == "COMPLETED"
	})
	j.signal(syscall.SIGTERM)
	if result.Operation.Location == "" {
		j.Fatal("the savepoint failed")
	}
	return strings.TrimPrefix(result.Operation.Location, "file:")
}

func (j flinkJob) completeCheckpoints() []string {
	found, err := filepath.Glob(j.checkpoints + "/*/chk-*/_metadata")
	j.must(err)
	return found
}

// newestCheckpoint returns the directory of Flink's last complete checkpoint.
func (j flinkJob) newestCheckpoint() string {
	found := j.completeCheckpoints()
	if len(found) == 0 {
		j.Fatal("there is no checkpoint")
	}
	number := func(path string) int {
		n, _ := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "chk-"))
		return n
	}
	return filepath.Dir(slices.MaxFunc(found, func(a, b string) int { return number(a) - number(b) }))
}

// Flink is killed twice and restored from the same checkpoint. Each time it commits the checkpoint's
// transactions again, by their saved producer IDs, and aborts those that came later.
func TestEcosystemFlink(t *testing.T) {
	e := newEcosystem(t)
	e.create("source", nil)
	e.create("classic", nil)
	e.create("object-first", objectFirst())
	committed := func(want ...string) {
		e.wantCommitted("classic", want...)
		e.wantCommitted("object-first", want...)
	}
	e.produce("source", "a", "b")
	job := e.flink("3s")
	committed("a", "b")
	job.signal(syscall.SIGKILL)
	restore := restoreFrom(job.newestCheckpoint())

	e.produce("source", "c")
	job = e.flink("1000h", restore) // never commits its own output
	e.consume("classic", "c")
	e.consume("object-first", "c")
	job.signal(syscall.SIGKILL)

	e.produce("source", "d")
	e.flink("500ms", restore)
	committed("a", "b", "c", "d")
}
