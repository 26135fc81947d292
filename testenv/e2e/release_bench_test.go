package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/testenv/binary"
)

// BenchmarkAgainstRelease compares the throughput of this build with those of two releases. Each run
// starts a new node, the order alternates, and the client is always this build.
func BenchmarkAgainstRelease(b *testing.B) {
	const runs = 21
	client := &toolbox{TB: b, path: binary.Build(b)}
	programs := []struct{ name, path string }{
		{"0.3.0", binary.Release(b, "0.3.0")}, {"current", client.path}, {"0.2.0", binary.Release(b, "0.2.0")},
	}
	m := medians{}
	for range runs {
		for _, program := range programs {
			data := b.TempDir()
			config := fmt.Sprintf("data_dir: %q\nbucket: %q\nupload_on_stop: false\n", data, "dir:"+b.TempDir())
			client.node = binary.Serve(b, binary.Options{Path: program.path, Config: config})
			m.add(program.name+"-produce-MiB/s", client.produce(barRecords).MiB)
			m.add(program.name+"-consume-MiB/s", client.bench("consume", "-b", client.node.Kafka).MiB)
			if err := errors.Join(client.node.Stop(b.Context()), os.RemoveAll(data)); err != nil {
				b.Fatal(err)
			}
		}
		slices.Reverse(programs)
	}
	m.report(b)
}
