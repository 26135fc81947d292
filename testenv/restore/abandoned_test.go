package restore

import (
	"context"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// A change that is in effect must survive a rebuild, also if its client has not waited for the bucket.
func TestAbandonedChangesReachTheBucket(t *testing.T) {
	t.Parallel()
	quota := func(user string) client.QuotaChange {
		limits := map[string]*float64{"producer_byte_rate": new(1e6)}
		return client.QuotaChange{Entity: client.QuotaEntity{User: user}, Limits: limits}
	}
	keys := func(size int) client.Keys {
		key := make([]byte, size)
		return client.Keys{Salt: key[:16], Iterations: 4096, StoredKey: key, ServerKey: key}
	}
	password := client.Password{SHA256: keys(32), SHA512: keys(64)}
	for name, c := range map[string]struct {
		add   func(ctx context.Context, api *client.Client, user string) error
		count func(context.Context, *client.Client) (int, error)
	}{
		"user": {
			func(ctx context.Context, api *client.Client, user string) error {
				return api.CreateUser(ctx, client.NewUser{Name: user, Password: password})
			},
			func(ctx context.Context, api *client.Client) (int, error) {
				users, err := api.Users(ctx)
				return len(users), err
			},
		},
		"ACL": {
			func(ctx context.Context, api *client.Client, user string) error {
				acl := client.ACL{ResourceType: "topic", Name: "t", Principal: "User:" + user, Operation: "read"}
				_, err := api.CreateACLs(ctx, acl)
				return err
			},
			func(ctx context.Context, api *client.Client) (int, error) {
				status, err := api.ACLs(ctx)
				return len(status.ACLs), err
			},
		},
		"quota": {
			func(ctx context.Context, api *client.Client, user string) error {
				_, err := api.ChangeQuota(ctx, quota(user))
				return err
			},
			func(ctx context.Context, api *client.Client) (int, error) {
				quotas, err := api.Quotas(ctx)
				return len(quotas), err
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const snapshots = "cluster/snapshot/"
			n, err := testenv.Open(t, config(nil), mem.New(), memory.New())
			must(t, err)
			must(t, c.add(t.Context(), n.Admin(), "first")) // it may also raise the format level

			reached := make(chan memory.Call, 1)
			n.Bucket.Add(memory.Fault{Ops: memory.OpPut, Key: snapshots, Hold: make(chan struct{}), Reached: reached})
			ctx, giveUp := context.WithCancel(t.Context())
			failed := make(chan error, 1)
			go func() { failed <- c.add(ctx, n.Admin(), "second") }()
			<-reached
			before := slices.Max(n.Bucket.Keys(snapshots))
			giveUp()
			if <-failed == nil {
				t.Fatal("the change was acknowledged without the bucket")
			}
			await.True(t, "a snapshot", func() bool { return slices.Max(n.Bucket.Keys(snapshots)) > before })
			if got, err := c.count(t.Context(), n.Rebuild().Admin()); got != 2 {
				t.Fatalf("the rebuild has %d of 2: %v", got, err)
			}
		})
	}
}
