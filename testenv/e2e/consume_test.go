package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
)

// Only a real process receives SIGPIPE.
func TestConsumeLeavesItsGroupWhenThePipeIsClosed(t *testing.T) {
	t.Parallel()
	p := binary.Serve(t, binary.Options{Path: binary.Build(t), Config: fmt.Sprintf("data_dir: %q\n", t.TempDir())})
	createTopic(t, p.Kafka, "t", 1, nil)
	cl := client(t, p.Kafka)
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("v")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	_ = r.Close()
	cmd := exec.CommandContext(t.Context(), binary.Build(t), "topic", "consume", "t", "-g", "g", "--admin", p.Admin)
	cmd.Stdout = w
	if err := cmd.Run(); err != nil {
		t.Errorf("consume: %v", err)
	}
	adm := kadm.NewClient(cl)
	if groups, err := adm.DescribeGroups(t.Context(), "g"); err != nil || len(groups["g"].Members) > 0 {
		t.Errorf("the group is %+v: %v", groups, err)
	}
	if offsets, err := adm.FetchOffsets(t.Context(), "g"); err != nil || len(offsets) > 0 {
		t.Errorf("a record that nobody read is committed: %v, %v", offsets, err)
	}
}
