package gateway

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// fileNames lists the data directory.
func (s *site) fileNames() (names []string) {
	for dirs := []string{"/data"}; len(dirs) > 0; dirs = dirs[1:] {
		entries, err := s.disk.ReadDir(dirs[0])
		if !errors.Is(err, fs.ErrNotExist) { // a running node may have removed it
			s.must(err)
		}
		for _, e := range entries {
			name := path.Join(dirs[0], e.Name())
			if e.IsDir() {
				dirs = append(dirs, name)
			} else {
				names = append(names, name)
			}
		}
	}
	return names
}

// segmentDir returns the last directory with segments. It opens no file, so the node may run.
func (s *site) segmentDir() (dir string) {
	for _, name := range s.fileNames() {
		if strings.HasSuffix(name, ".log") {
			dir = path.Dir(name)
		}
	}
	return dir
}

// auxiliaryFiles returns the checkpoints, indexes and snapshots of a stopped node.
func (s *site) auxiliaryFiles() map[string]string {
	files := map[string]string{}
	for _, name := range s.fileNames() {
		if strings.HasSuffix(name, "checkpoint") || strings.HasSuffix(name, "index") ||
			strings.HasSuffix(name, ".snapshot") || strings.Contains(name, "clean") {
			b, err := fsys.ReadFile(s.disk, name)
			s.must(err)
			files[name] = string(b)
		}
	}
	return files
}

// evict deletes the local segments that are uploaded.
func (s *site) evict() error {
	s.must(s.api.AlterConfigs(s.t.Context(), "orders", map[string]*string{"local.retention.bytes": new("1")}))
	err := mustOwner(s.t, s.Node).Retain(s.t.Context())
	s.must(s.api.AlterConfigs(s.t.Context(), "orders", map[string]*string{"local.retention.bytes": nil}))
	return err
}

// fileFault replaces the content of a file. A nil content removes the file.
type fileFault struct {
	name    string
	content *string
}

// fileFaults makes each file missing, empty, stale and shorter by one entry, and adds stray files.
func fileFaults(files map[string]string, older []map[string]string, dir string) (out []fileFault) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		versions := map[string]bool{"": true}
		for _, old := range older {
			versions[old[name]] = true
		}
		if lines := strings.SplitAfter(files[name], "\n"); strings.HasSuffix(name, "checkpoint") && len(lines) > 3 {
			entries := lines[2 : len(lines)-1]
			for i := range entries {
				versions[fmt.Sprintf("%s%d\n%s", lines[0], len(entries)-1, strings.Join(slices.Concat(entries[:i], entries[i+1:]), ""))] = true
			}
		}
		if entry := map[string]int{".index": 8, ".timeindex": 12}[path.Ext(name)]; len(files[name]) >= entry {
			versions[files[name][:len(files[name])-entry]] = true
		}
		delete(versions, files[name])
		out = append(out, fileFault{name, nil})
		for _, v := range slices.Sorted(maps.Keys(versions)) {
			out = append(out, fileFault{name, &v})
		}
	}
	for _, epochs := range []string{"0\n1\n0 0\n", "0\n1\n2 0\n", "0\n1\n9 0\n"} {
		out = append(out, fileFault{dir + "/leader-epoch-checkpoint", &epochs})
	}
	for _, stray := range []string{"05.log", "25.log", "35.log", "25.index", "35.snapshot", fmt.Sprintf("20.%020d.swap", 30)} {
		out = append(out, fileFault{dir + "/000000000000000000" + stray, new("")})
	}
	return out
}

// No fault in one auxiliary file loses a record in either tier or lets an offset be reused.
func TestAuxiliaryFilesCannotOverruleRecords(t *testing.T) {
	for _, tc := range []struct{ evicted, killed bool }{{false, false}, {true, true}, {true, false}, {false, true}} {
		if tc.evicted != tc.killed && os.Getenv("STRANDLINE_SOAK") == "" {
			continue
		}
		s := newSite(t, noUploadOnStop)
		var older []map[string]string
		for epoch := range 3 {
			if epoch > 0 {
				stopNode(t, s.Node)
				older = append(older, s.auxiliaryFiles())
				s.start()
			}
			produce(t, s.Node, 10*epoch, 10*epoch+10)
			copyOrders(t, s.Node)
			if tc.evicted && epoch == 1 {
				s.must(s.evict())
			}
		}
		produce(t, s.Node, 30, 40)
		if tc.killed {
			s.disk, s.objects = killed(s.disk, s.objects)
		}
		stopNode(t, s.Node)
		for _, fault := range fileFaults(s.auxiliaryFiles(), older, s.segmentDir()) {
			t.Run(fmt.Sprintf("%+v/%s", tc, path.Base(fault.name)), func(t *testing.T) {
				c := &site{t: t, config: s.config, disk: s.disk.KillCopy(), objects: s.objects.Clone()}
				if fault.content == nil {
					c.must(c.disk.Remove(fault.name))
				} else {
					t.Logf("content: %q", *fault.content)
					c.must(fsys.WriteFileAtomic(c.disk, fault.name, []byte(*fault.content), 0o600))
				}
				c.start()
				c.must(mustOwner(t, c.Node).Retain(t.Context()))
				copyOrders(t, c.Node)
				if p := c.describe(); p.LogStart != 0 || p.LogEnd != 40 || p.RemoteEnd != 40 || p.RemoteSegments != 4 {
					t.Fatalf("%+v", p)
				}
				consume(t, c.Node, 40)
			})
		}
	}
}
