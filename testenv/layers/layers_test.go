// Package layers tests the architecture: which package may import which,
// and which code may access a partition's state. The tables are the documentation.
package layers

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/strandline-io/strandline"

// arrows lists, for each package, the packages of this module that its non-test code may import. A
// * allows everything: those packages are the top layer, and no package imports them. An entry that
// ends in /... stands for all packages below it. Every package but the pure ones may import tiers/pause.
var arrows = map[string]string{
	// The broker's duties, which cannot see its fields.
	"gateway/internal/topicconfig": "tiers tiers/batch tiers/partition plugins gateway/control gateway/internal/format " +
		"plugins/rules",
	"gateway/internal/guard": "tiers/deleter " +
		"tiers tiers/local gateway/control gateway/internal/cluster",
	"gateway/internal/offsetbackup": "tiers tiers/wal gateway/control gateway/internal/cluster gateway/internal/format",
	"gateway/internal/garbage": "tiers/deleter " +
		"gateway/internal/needed gateway/internal/trash " +
		"tiers tiers/fsys tiers/remote tiers/wal gateway/control gateway/human " +
		"gateway/internal/guard gateway/internal/ageclock tiers/partition",

	"gateway/internal/advice":   "tiers",
	"gateway/internal/ageclock": "",
	"gateway/internal/bodyhook": "",
	"gateway/internal/repairs": "tiers tiers/local tiers/partition gateway/internal/format gateway/internal/mesh " +
		"gateway/internal/stall",

	"gateway/internal/suspension": "tiers gateway/control gateway/human gateway/internal/format " +
		"gateway/internal/topicconfig",

	"gateway/internal/promotion":    "tiers gateway/control",
	"gateway/internal/acceptedloss": "tiers",

	// Undo.
	"gateway/importbatch": "tiers tiers/batch",
	"gateway/importer": "seal tiers tiers/batch tiers/remote gateway/admin/client gateway/backup gateway/control " +
		"gateway/groups gateway/human gateway/importbatch gateway/storedlog " +
		"gateway/internal/bodyhook gateway/internal/stall gateway/internal/walpack",
	"gateway/internal/trash": "tiers/deleter tiers/scanner " +
		"seal remoteindex tiers tiers/partition tiers/remote gateway/control gateway/storedlog " +
		"gateway/internal/ageclock gateway/internal/format gateway/internal/topicconfig tiers/batch",
	"gateway/internal/restoreplan": "tiers gateway/human gateway/storedlog gateway/internal/topicconfig",
	"gateway/internal/undo": "gateway/internal/runner tiers/plan " +
		"seal remoteindex tiers tiers/batch tiers/partition tiers/remote gateway/admin/client " +
		"gateway/broker gateway/control gateway/groups gateway/human gateway/importbatch gateway/storedlog " +
		"gateway/internal/cluster gateway/internal/mesh gateway/internal/topicconfig gateway/internal/trash " +
		"gateway/internal/restoreplan",

	// Which objects a state needs.
	"gateway/internal/needed": "tiers tiers/remote gateway/control gateway/human " +
		"gateway/internal/topicconfig gateway/internal/trash",

	// Deleting from the bucket, reading segment objects, and running stored requests.
	"tiers/deleter":           "tiers tiers/remote",
	"tiers/scanner":           "tiers tiers/batch tiers/remote",
	"gateway/internal/runner": "tiers gateway/internal/cluster gateway/internal/mesh",

	// Backups.
	"gateway/storedlog": "tiers/scanner tiers/opentxn " +
		"seal remoteindex tiers tiers/batch tiers/local tiers/remote tiers/wal gateway/control",
	"gateway/internal/walpack": "seal tiers tiers/batch tiers/local tiers/remote gateway/storedlog",
	"gateway/backup": "gateway/internal/compare seal tiers/deleter tiers/plan " +
		"gateway/internal/needed gateway/internal/trash " +
		"gateway/internal/restoreplan gateway/internal/topicconfig gateway/storedlog tiers/batch " +
		"tiers tiers/remote tiers/wal gateway/control gateway/human gateway/rebuild " +
		"gateway/internal/dataset gateway/internal/suspension",

	// Disk space.
	"tiers/diskgate":           "",
	"tiers/eviction":           "tiers",
	"tiers/internal/pagecache": "",

	"tiers/internal/crcjoin": "",
	"gateway/internal/evictor": "tiers tiers/local tiers/partition tiers/diskgate tiers/eviction " +
		"gateway/broker gateway/human gateway/internal/format gateway/internal/mesh",

	// Pure packages.
	"tiers/internal/wallclock": "plugins",
	"tiers":                    "",
	"tiers/batch":              "tiers",
	"remoteindex":              "tiers",
	"seal":                     "tiers remoteindex",
	"tiers/plan":               "tiers remoteindex plugins",
	"plugins":                  "tiers plugins/rulereport",
	"plugins/abi":              "tiers plugins",
	"plugins/builtin":          "tiers plugins",
	"wasm/meter":               "",

	// Fields and rules. Only the registry client does I/O.
	"plugins/field":                   "plugins",
	"plugins/rules":                   "tiers plugins plugins/field",
	"gateway/internal/schemaregistry": "plugins/field",
	"plugins/rulereport":              "",
	"tiers/selection":                 "tiers tiers/batch",

	// What is copied to authors of policies.
	"plugins/sdk":            "",
	"plugins/sdk/go/tlp":     "",
	"plugins/sdk/go/example": "plugins/sdk/go/tlp",

	"plugins/examples/...":               "plugins/sdk/go/tlp",
	"plugins/sdk/internal/compaction/go": "plugins/sdk/go/tlp",

	// I/O, each kind behind one interface.
	"tiers/fsys":              "",
	"tiers/fsys/mem":          "tiers/fsys",
	"tiers/local":             "tiers tiers/batch tiers/fsys tiers/internal/pagecache tiers/internal/crcjoin",
	"tiers/remote":            "tiers tiers/batch",
	"tiers/remote/s3wire":     "tiers tiers/remote tiers/remote/internal/contract tiers/internal/crcjoin tiers/reload",
	"tiers/remote/s3":         "tiers tiers/remote tiers/remote/s3wire tiers/remote/internal/awsenv",
	"tiers/remote/minio":      "tiers tiers/remote tiers/remote/s3wire tiers/remote/internal/awsenv",
	"tiers/remote/dir":        "tiers tiers/remote tiers/fsys tiers/remote/internal/contract tiers/internal/pagecache",
	"tiers/remote/memory":     "tiers tiers/remote tiers/remote/internal/contract",
	"tiers/remote/spool":      "tiers tiers/remote tiers/fsys tiers/internal/pagecache",
	"tiers/remote/buckettest": "tiers tiers/remote",
	"tiers/wal": "tiers/deleter " +
		"tiers tiers/batch tiers/local tiers/remote seal tiers/selection tiers/internal/invariants",
	"tiers/opentxn": "tiers tiers/batch tiers/local tiers/plan tiers/remote tiers/scanner remoteindex " +
		"tiers/internal/fault",
	"tiers/partition": "tiers/opentxn tiers/internal/wallclock seal tiers/wal tiers tiers/batch tiers/plan tiers/fsys " +
		"tiers/local tiers/remote remoteindex plugins tiers/internal/... tiers/diskgate tiers/eviction",
	"wasm": "tiers tiers/fsys plugins plugins/abi wasm/meter",

	// The work of a partition that runs outside its loop. None of these may import tiers/partition.
	"tiers/internal/catalog": "tiers/deleter " +
		"tiers tiers/remote remoteindex tiers/internal/fault tiers/internal/jobs",
	"tiers/internal/cleaner": "tiers/scanner tiers/opentxn " +
		"tiers tiers/batch tiers/local tiers/remote plugins remoteindex " +
		"tiers/internal/metrics tiers/internal/read tiers/internal/view tiers/selection",
	"tiers/internal/fault":   "tiers tiers/remote",
	"tiers/internal/jobs":    "tiers",
	"tiers/internal/metrics": "",
	"tiers/internal/produce": "tiers tiers/batch tiers/local",
	"tiers/internal/read": "seal tiers tiers/batch tiers/local tiers/plan tiers/remote tiers/wal remoteindex " +
		"tiers/internal/fault tiers/internal/metrics tiers/internal/repair tiers/internal/view tiers/opentxn",
	"tiers/internal/repair": "tiers/scanner tiers/opentxn " +
		"tiers tiers/batch tiers/local tiers/remote remoteindex tiers/internal/fault " +
		"tiers/internal/upload tiers/internal/view tiers/plan",
	"tiers/internal/replication": "seal tiers tiers/batch tiers/local tiers/plan tiers/remote remoteindex " +
		"tiers/internal/fault tiers/internal/read tiers/internal/upload tiers/internal/view tiers/opentxn",
	"tiers/internal/upload": "tiers/scanner tiers/opentxn " +
		"tiers tiers/batch tiers/local tiers/remote remoteindex tiers/internal/fault " +
		"tiers/internal/crcjoin",
	"tiers/internal/view": "tiers tiers/batch tiers/local tiers/plan tiers/wal remoteindex tiers/eviction " +
		"tiers/internal/jobs tiers/internal/invariants",

	// Control database operations, shared by the SQL engines.
	"gateway/control/internal/sqlstore": "gateway/internal/advice " +
		"gateway/internal/txnstate seal tiers tiers/partition gateway/control gateway/internal/format",

	// Typed values and terminal output, shared with cmd.
	"gateway/human": "",

	"testenv/await":             "",
	"tiers/reload":              "tiers/fsys",
	"tiers/pause":               "",
	"tiers/internal/invariants": "",
	"gateway/internal/txnstate": "seal tiers tiers/partition gateway/control",
	"gateway/internal/transactions": "tiers/batch gateway/internal/cluster seal tiers tiers/fsys tiers/wal " +
		"tiers/partition gateway/broker gateway/control gateway/groups gateway/internal/format gateway/internal/mesh " +
		"gateway/internal/txnstate",

	// Several nodes.
	"gateway/internal/mesh":   "tiers gateway/internal/stall",
	"gateway/internal/relay":  "tiers tiers/local tiers/partition gateway/internal/mesh gateway/internal/stall",
	"gateway/internal/format": "tiers",
	"gateway/internal/notify": "",
	"gateway/internal/stall":  "tiers/remote",
	"gateway/internal/cluster": "tiers tiers/partition tiers/remote tiers/wal gateway/control gateway/internal/notify " +
		"gateway/internal/format gateway/human seal gateway/internal/stale gateway/internal/compare tiers/plan " +
		"gateway/internal/advice",
	"gateway/internal/compare": "tiers",
	"gateway/internal/recovery": "gateway/internal/stall gateway/internal/format gateway/internal/txnstate remoteindex " +
		"gateway/internal/advice gateway/groups tiers/partition tiers/plan tiers/scanner gateway/internal/topicconfig " +
		"gateway/internal/acceptedloss gateway/internal/walpack gateway/storedlog tiers/batch tiers/remote/memory " +
		"tiers tiers/fsys tiers/fsys/mem tiers/local tiers/remote gateway/broker " +
		"gateway/control gateway/control/postgres gateway/control/sqlite gateway/rebuild gateway/internal/cluster " +
		"gateway/internal/compare gateway/internal/health gateway/internal/mesh gateway/internal/stale " +
		"seal tiers/wal gateway/backup gateway/human gateway/internal/promotion gateway/internal/suspension",
	"gateway/internal/stale": "gateway/internal/needed gateway/internal/suspension gateway/internal/topicconfig " +
		"tiers tiers/remote tiers/wal gateway/control gateway/human gateway/internal/compare",
	"gateway/control/postgres": "tiers gateway/control gateway/control/internal/sqlstore gateway/internal/notify gateway/internal/format",

	// Shared by both S3 drivers.
	"tiers/remote/internal/awsenv": "tiers/reload tiers/remote/s3wire",

	// Shared by all drivers.
	"tiers/remote/internal/contract": "tiers tiers/remote",

	// Gateway: partition is the only entry point to a log.
	"gateway/control": "tiers/deleter " +
		"seal tiers tiers/remote tiers/partition gateway/internal/format gateway/internal/compare",
	"gateway/control/model": "gateway/internal/txnstate gateway/internal/notify tiers tiers/partition gateway/control gateway/internal/format",
	"gateway/control/sqlite": "gateway/internal/advice " +
		"tiers tiers/fsys gateway/control gateway/control/internal/sqlstore gateway/internal/format",
	"gateway/control/controltest": "gateway/internal/txnstate seal tiers tiers/partition gateway/control gateway/internal/format",
	"gateway/rebuild": "gateway/internal/promotion gateway/internal/format gateway/internal/acceptedloss tiers/scanner " +
		"gateway/internal/compare gateway/internal/needed gateway/internal/trash tiers/opentxn " +
		"gateway/internal/stale gateway/internal/suspension gateway/internal/topicconfig " +
		"gateway/internal/txnstate seal tiers/wal tiers tiers/batch tiers/local gateway/storedlog gateway/internal/advice " +
		"tiers/partition tiers/plan tiers/remote remoteindex gateway/control gateway/human",
	"gateway/broker": "tiers/deleter " +
		"gateway/internal/needed gateway/internal/trash " +
		"gateway/internal/garbage gateway/internal/ageclock gateway/internal/suspension " +
		"gateway/internal/repairs gateway/internal/promotion gateway/internal/acceptedloss " +
		"gateway/internal/guard gateway/internal/offsetbackup " +
		"gateway/internal/topicconfig gateway/internal/mesh gateway/internal/cluster gateway/internal/notify remoteindex " +
		"seal tiers/wal tiers tiers/batch tiers/fsys tiers/local tiers/remote tiers/partition plugins gateway/control " +
		"gateway/human gateway/internal/format tiers/diskgate",
	"gateway/policies": "tiers/deleter gateway/internal/stall " +
		"tiers tiers/fsys tiers/remote tiers/partition plugins plugins/builtin wasm gateway/control " +
		"gateway/internal/dataset gateway/internal/format plugins/field gateway/internal/schemaregistry plugins/rules",
	"gateway/replica":        "tiers tiers/partition gateway/broker gateway/control tiers/diskgate gateway/internal/stall",
	"gateway/groups/classic": "tiers",
	"gateway/groups/modern":  "tiers",
	"gateway/groups": "tiers tiers/partition gateway/broker gateway/control gateway/groups/classic " +
		"gateway/groups/modern gateway/internal/notify gateway/internal/ageclock " +
		"gateway/internal/topicconfig gateway/internal/trash",
	"gateway/users":           "tiers gateway/control",
	"gateway/internal/access": "tiers/reload tiers gateway/control",
	"gateway/internal/certs":  "tiers/reload",
	"gateway/internal/oauth":  "tiers/reload",
	"gateway/internal/quota":  "tiers gateway/control gateway/internal/format",
	"gateway/internal/dataset": "tiers/deleter " +
		"tiers tiers/remote plugins gateway/human",
	"gateway/internal/switching": "gateway/internal/runner " +
		"seal tiers gateway/admin/client gateway/broker gateway/control " +
		"gateway/internal/format gateway/internal/mesh gateway/internal/transactions gateway/internal/txnstate",
	"gateway/internal/erase": "gateway/internal/promotion " +
		"tiers/deleter tiers/scanner gateway/internal/needed gateway/internal/runner " +
		"tiers tiers/fsys tiers/local tiers/partition gateway/admin/client gateway/broker " +
		"gateway/control gateway/human gateway/internal/dataset gateway/internal/format gateway/internal/mesh " +
		"plugins tiers/batch plugins/field gateway/internal/schemaregistry tiers/selection tiers/remote " +
		"gateway/internal/topicconfig gateway/internal/trash",
	"gateway/internal/search": "tiers tiers/batch tiers/local tiers/partition plugins gateway/admin/client " +
		"plugins/field gateway/internal/schemaregistry plugins/rules",
	"gateway/internal/console": "",
	"gateway/kafka": "gateway/internal/transactions gateway/internal/txnstate gateway/internal/relay " +
		"gateway/internal/stall gateway/internal/topicconfig gateway/internal/trash " +
		"gateway/internal/format gateway/internal/mesh gateway/internal/cluster tiers tiers/batch tiers/partition " +
		"tiers/wal gateway/broker gateway/groups gateway/groups/classic gateway/groups/modern gateway/control " +
		"gateway/replica gateway/users gateway/internal/access gateway/internal/certs gateway/human " +
		"gateway/internal/quota gateway/internal/oauth gateway/internal/fetchplan tiers/reload",
	"gateway/internal/fetchplan": "",
	"gateway/internal/health": "tiers gateway/admin/client gateway/broker gateway/control gateway/human " +
		"gateway/internal/cluster gateway/internal/needed gateway/internal/transactions tiers/remote",
	"gateway/admin": "gateway/internal/health " +
		"gateway/internal/needed gateway/internal/undo gateway/internal/suspension " +
		"gateway/internal/topicconfig gateway/internal/quota gateway/internal/oauth " +
		"gateway/internal/schemaregistry gateway/internal/switching gateway/internal/transactions " +
		"gateway/internal/txnstate " +
		"gateway/internal/mesh gateway/internal/cluster seal plugins tiers tiers/partition tiers/remote gateway/broker " +
		"gateway/groups gateway/groups/classic gateway/groups/modern gateway/control gateway/users gateway/policies " +
		"gateway/admin/client gateway/internal/access gateway/internal/search gateway/internal/console " +
		"gateway/internal/dataset gateway/internal/erase gateway/human gateway/internal/format",
	"gateway/gatewaytest":  "gateway gateway/admin/client",
	"gateway/admin/client": "gateway/human gateway/internal/bodyhook plugins/rulereport",
	"gateway": "tiers/wal tiers tiers/fsys tiers/local tiers/remote tiers/remote/... tiers/partition plugins wasm " +
		"gateway/... tiers/reload tiers/diskgate gateway/internal/schemaregistry tiers/fsys/mem",

	// Top layer.
	"cmd/...":     "*",
	"testenv":     "*",
	"testenv/...": "*",
}

// pure packages import none of the impure ones, and no clock is read in them
// (golangci-lint's forbidigo sees to that).
var (
	pure = strings.Fields("tiers tiers/batch tiers/plan seal remoteindex plugins plugins/abi plugins/builtin " +
		"wasm/meter gateway/groups/classic gateway/groups/modern tiers/eviction gateway/internal/compare")
	impure = strings.Fields("os net net/http io/fs path path/filepath math/rand math/rand/v2 log log/slog sync sync/atomic context")
)

type pkg struct {
	ImportPath string
	Imports    []string
}

// dependOnSources ends the validity of a cached result when any file of the module changes. Go's test cache
// sees the directories that this process lists, but not what a child process reads.
func dependOnSources(t *testing.T) {
	t.Helper()
	err := filepath.WalkDir("../..", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && slices.Contains([]string{".git", ".venv", "node_modules"}, d.Name()) {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func listPackages(t *testing.T) []pkg {
	t.Helper()
	dependOnSources(t)
	cmd := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Imports", "./...")
	cmd.Dir = "../.."
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.String())
	}
	var ps []pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p pkg
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		ps = append(ps, p)
	}
	return ps
}

// match reports whether name is pattern or, for a pattern that ends in /...,
// below it.
func match(pattern, name string) bool {
	if below, ok := strings.CutSuffix(pattern, "/..."); ok {
		return strings.HasPrefix(name, below+"/")
	}
	return pattern == name
}

func allowed(name string) (list string, ok bool) {
	if list, ok = arrows[name]; ok {
		return list, true
	}
	for pattern, list := range arrows {
		if strings.HasSuffix(pattern, "/...") && match(pattern, name) {
			return list, true
		}
	}
	return "", false
}

func TestArrows(t *testing.T) {
	packages := listPackages(t)
	if len(packages) < 10 {
		t.Fatalf("only %d packages were listed", len(packages))
	}
	for _, p := range packages {
		name := strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
		list, ok := allowed(name)
		if !ok {
			t.Errorf("%s is not in arrows: list what it may import", name)
			continue
		}
		for _, v := range violations(name, list, p.Imports) {
			t.Error(v)
		}
	}
}

func violations(name, list string, imports []string) []string {
	var out []string
	for _, imp := range imports {
		if slices.Contains(pure, name) && slices.Contains(impure, imp) {
			out = append(out, name+" is pure and must not import "+imp)
		}
		dep, ours := strings.CutPrefix(imp, module+"/")
		if !ours || list == "*" || dep == "tiers/pause" && !slices.Contains(pure, name) {
			continue
		}
		if !slices.ContainsFunc(strings.Fields(list), func(pattern string) bool { return match(pattern, dep) }) {
			out = append(out, name+" must not import "+dep)
		}
	}
	return out
}

// TestArrowsCanFail shows that the rules see what they are there for.
func TestArrowsCanFail(t *testing.T) {
	for _, c := range []struct{ name, imp string }{
		{"tiers", "os"},
		{"tiers/plan", "sync"},
		{"tiers/plan", module + "/tiers/local"},
		{"gateway/kafka", module + "/tiers/local"},
		{"tiers/partition", module + "/gateway/control"},
	} {
		list, _ := allowed(c.name)
		if len(violations(c.name, list, []string{c.imp})) == 0 {
			t.Errorf("%s may import %s", c.name, c.imp)
		}
	}
}
