package policies

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// slowLink takes a quarter of an hour for each object with a prefix, and reports its progress as a driver does.
type slowLink struct {
	remote.Bucket
	prefix    string
	transfers atomic.Int64
}

func (l *slowLink) transfer(ctx context.Context, key string) {
	if !strings.HasPrefix(key, l.prefix) {
		return
	}
	l.transfers.Add(1)
	for i := 0; i < 180 && pause.For(ctx, 5*time.Second); i++ {
		remote.ReportProgress(ctx)
	}
}

func (l *slowLink) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	l.transfer(ctx, key)
	return l.Bucket.Get(ctx, key, r)
}

func (l *slowLink) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	l.transfer(ctx, key)
	return l.Bucket.Put(ctx, key, body, o)
}

// invokeUntilLoaded repeats a call with the time limit of a retention policy, for as long as it is busy.
func invokeUntilLoaded(t *testing.T, call func(context.Context) error) (err error) {
	t.Helper()
	for range 20 {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		err = call(ctx)
		cancel()
		if plugins.ClassOf(err) != plugins.Busy {
			break
		}
		time.Sleep(time.Minute)
	}
	return err
}

func TestSlowTransfersEndAndAreNotRepeated(t *testing.T) {
	// Each case prepares a catalog, and returns the prefix of the slow object and a function that transfers it.
	for name, prepare := range map[string]func(*testing.T, *rig) (string, func() error){
		"module": func(t *testing.T, r *rig) (string, func() error) {
			t.Helper()
			p := partition.Policy{Module: r.push(t, "keep", "1").Digest, Settings: "{}"}
			return keyOf(p.Module), func() error {
				return invokeUntilLoaded(t, func(ctx context.Context) error { return r.Try(ctx, p) })
			}
		},
		"data set": func(t *testing.T, r *rig) (string, func() error) {
			t.Helper()
			r.useGate(&levelMark{})
			name := r.pushKeys(t, "ids")
			return dataset.Prefix, func() error {
				return invokeUntilLoaded(t, func(ctx context.Context) error {
					_, err := r.readDataSet(ctx, name, false)
					return err
				})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newRig(t)
				link := &slowLink{Bucket: r.bucket, prefix: "none"}
				r.o.Modules = func() (remote.Bucket, error) { return link, nil }
				r.modules.get(r.o.Modules) // the data sets use the first bucket that is opened
				var transfer func() error
				link.prefix, transfer = prepare(t, r)
				if err := transfer(); err != nil || link.transfers.Load() != 1 {
					t.Errorf("%d transfers: %v", link.transfers.Load(), err)
				}
			})
		})
	}
}

// brokenLink fails each download of a whole data set at its end.
type brokenLink struct{ *slowLink }

func (l brokenLink) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	if !strings.HasPrefix(key, l.prefix) {
		return l.Bucket.Get(ctx, key, r)
	}
	l.transfer(ctx, key)
	return nil, remote.Object{}, remote.ErrDenied
}

func TestLateFailureOfADataSetIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		link := brokenLink{&slowLink{Bucket: r.bucket, prefix: "none"}}
		r.o.Modules = func() (remote.Bucket, error) { return link, nil }
		r.modules.get(r.o.Modules)
		r.useGate(&levelMark{})
		name := r.pushKeys(t, "ids")
		link.prefix = dataset.Prefix
		err := invokeUntilLoaded(t, func(ctx context.Context) error {
			_, err := r.readDataSet(ctx, name, false)
			return err
		})
		if !errors.Is(err, remote.ErrDenied) || link.transfers.Load() != 1 {
			t.Errorf("%d transfers: %v", link.transfers.Load(), err)
		}
	})
}

func TestJournalIsCopiedAndReadOverASlowLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		writer, reader := newRig(t), newRig(t)
		link := &slowLink{Bucket: writer.bucket, prefix: journalPrefix}
		writer.o.Modules = func() (remote.Bucket, error) { return link, nil }
		reader.o.Modules = writer.o.Modules
		writer.Note(evaluation("orders", 1))
		if local, err := writer.Journal("", 10); err != nil || len(local) != 1 {
			t.Fatalf("the journal has %+v: %v", local, err)
		}
		writer.o.Cluster, reader.o.Cluster = &Cluster{Node: 1}, &Cluster{Node: 2}
		if err := writer.publishJournal(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, err := reader.Journal("", 10); err != nil || len(got) != 1 || link.transfers.Load() != 2 {
			t.Errorf("%d entries after %d transfers: %v", len(got), link.transfers.Load(), err)
		}
	})
}
