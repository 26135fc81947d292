package recovery

import (
	"io/fs"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// deniedFS cannot list one directory.
type deniedFS struct {
	fsys.FS
	dir string
}

func (d deniedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	if name == d.dir {
		return nil, fs.ErrPermission
	}
	return d.FS.ReadDir(name)
}

func TestUnreadableLogMayBeLaterThanTheDatabase(t *testing.T) {
	files, ids := mem.New(), []tiers.PartitionID{{Topic: tiers.TopicID{1}}, {Topic: tiers.TopicID{2}}}
	for _, id := range ids {
		if err := files.MkdirAll(broker.PartitionDir("/data", id), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	denied := deniedFS{files, broker.PartitionDir("/data", ids[0])}
	got, err := LaterLogs(t.Context(), model.New(model.Options{}), 1, 0, denied, "/data")
	if err != nil || !slices.Equal(got, ids[:1]) {
		t.Errorf("got %v, %v", got, err)
	}
}
