package compat

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/binary"
)

// TestWalkthrough runs the console blocks of the page in one shell, on free ports. Where the page shows a
// command's output, it must match; "..." stands for any text.
func TestWalkthrough(t *testing.T) {
	skipOutsideCompat(t)
	const guide = "../../../docs/guide/"
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	e := ecosystem{T: t, ctx: ctx}
	page, err := os.ReadFile(guide + "walkthrough.md")
	e.must(err)
	source, _, _ := apacheNode(t, 1, free(t), "auto.create.topics.enable=true\n")
	kafka, admin, dir := free(t), free(t), t.TempDir()
	e.link(binary.Build(t), dir+"/strandline")
	e.link(guide+"Totals.java", dir+"/Totals.java")
	run := e.shell(dir, "KAFKA="+e.kafkaDistribution(),
		"STRANDLINE_KAFKA_LISTEN="+kafka, "STRANDLINE_ADMIN_LISTEN="+admin, "STRANDLINE_ADMIN="+admin)
	local := strings.NewReplacer("127.0.0.1:19092", source, "127.0.0.1:9092", kafka).Replace(string(page))
	checked := 0
	for _, block := range regexp.MustCompile("(?s)```console\n\\$ (.*?)\n```").FindAllStringSubmatch(local, -1) {
		for step := range strings.SplitSeq(block[1], "\n$ ") {
			command, want, shown := strings.Cut(step, "\n")
			pattern := regexp.MustCompile("(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(want), `\.\.\.`, ".*") + "$")
			got, ok := run(command)
			if strings.HasPrefix(command, "totals ") { // the reader repeats it until the application has caught up
				e.await(want, func() bool { got, ok = run(command); return got == want || !strings.HasPrefix(want, got) })
			}
			if !ok || shown && !pattern.MatchString(got) {
				t.Fatalf("%s\nsucceeded: %t\nprinted %s\nwant    %s", command, ok, got, want)
			}
			if shown {
				checked++
			}
		}
	}
	if checked == 0 {
		t.Fatal("the page has no console block with output")
	}
}

func (e ecosystem) link(target, name string) {
	target, err := filepath.Abs(target)
	e.must(err)
	e.must(os.MkdirAll(filepath.Dir(name), 0o700))
	e.must(os.Symlink(target, name))
}

// kafkaDistribution arranges the archives as Kafka's download does.
func (e ecosystem) kafkaDistribution() string {
	dir := e.TempDir()
	classpath := func(of string) string {
		text, err := os.ReadFile("../" + of + "/classpath")
		e.must(err)
		return strings.TrimSpace(string(text))
	}
	for _, archive := range filepath.SplitList(classpath("ecosystem")) {
		e.link(archive, dir+"/libs/"+filepath.Base(archive))
	}
	script := e.file("#!/bin/sh\nexec java -cp %s org.apache.kafka.tools.TopicCommand \"$@\"\n", classpath("java"))
	e.must(os.Chmod(script, 0o700))
	e.link(script, dir+"/bin/kafka-topics.sh")
	return dir
}

// shell starts Bash, and returns a function that runs a command in it. The end of the test kills all that it started.
func (e ecosystem) shell(dir string, env ...string) (run func(command string) (output string, ok bool)) {
	cmd := exec.CommandContext(e.ctx, "bash", "-o", "pipefail")
	var errs strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &errs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	in, err := cmd.StdinPipe()
	e.must(err)
	out, err := cmd.StdoutPipe()
	e.must(err)
	e.must(cmd.Start())
	e.Cleanup(func() {
		_, _ = cmd.Cancel(), cmd.Wait()
		if e.Failed() {
			app, _ := os.ReadFile(dir + "/app.log")
			node, _ := os.ReadFile(dir + "/node.log")
			e.Logf("application:\n%s\nnode:\n%s\nshell:\n%s", app, node, &errs)
		}
	})
	results := bufio.NewReader(out)
	return func(command string) (string, bool) {
		_, err := fmt.Fprintf(in, "{ %s\n} </dev/null; printf '\\0%%d\\0' $?\n", command)
		e.must(err)
		output, _ := results.ReadString(0)
		status, err := results.ReadString(0)
		if err != nil {
			e.Fatalf("%s did not end: %v", command, err)
		}
		return strings.Trim(output, " \n\x00"), status == "0\x00"
	}
}
