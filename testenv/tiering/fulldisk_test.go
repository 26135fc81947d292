package tiering

import (
	"context"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
)

// TestDeletionsOnAFullDisk: on a completely full disk, an operator can trim, purge and delete. That
// frees space, and appends succeed again. Appends never use the reserve.
func TestDeletionsOnAFullDisk(t *testing.T) {
	for name, free := range map[string]func(ctx context.Context, c *client.Client) error{
		"trim": func(ctx context.Context, c *client.Client) error {
			to := client.Latest
			_, err := c.Trim(ctx, "log", 0, client.Trim{To: &to, Confirm: true})
			return err
		},
		"purge": func(ctx context.Context, c *client.Client) error {
			_, err := c.Purge(ctx, "log", client.Purge{Confirm: true, Partitions: []client.History{{Partition: 0, HistoryGen: 1}}})
			return err
		},
		"delete": func(ctx context.Context, c *client.Client) error { return c.DeleteTopic(ctx, "log") },
	} {
		t.Run(name, func(t *testing.T) {
			n := testenv.Start(t)
			n.CreateTopic("log", 1, drive.Kept())
			n.CreateTopic("other", 1, drive.Kept())
			drive.WriteAt(t, n, 0, drive.Steps(100)...)
			unused, total, err := n.FS.Free(testenv.DataDir)
			if err != nil {
				t.Fatal(err)
			}
			n.FS.SetCapacity(total - unused)
			produce := func() error {
				_, err := n.Admin().ProduceTo(t.Context(), "other", 0, client.Record{Value: make([]byte, 100)})
				return err
			}
			for range 3 {
				if err := produce(); err == nil {
					t.Fatal("a record was taken")
				}
			}
			if _, err := n.FS.Stat(testenv.DataDir + "/reserve"); err != nil {
				t.Fatal("records took the reserve: ", err)
			}
			if err := free(t.Context(), n.Admin()); err != nil {
				t.Fatal(err)
			}
			n.FS.SetCapacity(0)
			await.True(t, "records are taken again", func() bool { return produce() == nil })
			await.True(t, "the reserve is back", func() bool {
				st, err := n.FS.Stat(testenv.DataDir + "/reserve")
				return err == nil && st.Size() > 0
			})
		})
	}
}
