package reload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers/pause"
)

// Interval is how often files are checked by default.
const Interval = 10 * time.Second

// Source is a Files of any type.
type Source interface {
	Reload() (changed bool, err error)
	Err() error
}

// Watch describes how to follow a Source.
type Watch struct {
	Name   string // for errors and warnings
	Source Source
	Every  time.Duration                 // zero means Interval
	Report func(changed bool, err error) // receives the result of each reload
}

// Logged returns a Watch that logs the changes of the file that a setting names.
func Logged(log hclog.Logger, setting string, s Source) Watch {
	return Watch{Name: setting, Source: s, Report: func(changed bool, err error) {
		if err != nil {
			log.Error("file reload failed; the previous contents stay in use", "setting", setting, "err", err)
		} else if changed {
			log.Info("file reloaded", "setting", setting)
		}
	}}
}

// Reload reloads the files now, and reports the result.
func (w Watch) Reload() error {
	changed, err := w.Source.Reload()
	w.Report(changed, err)
	if err != nil {
		return fmt.Errorf("reload %s: %w", w.Name, err)
	}
	return nil
}

// Group is the files of one component.
type Group []Watch

// Run reloads the files periodically until ctx ends. A file that blocks does not delay the others.
func (g Group) Run(ctx context.Context) {
	var loops sync.WaitGroup
	for _, w := range g {
		loops.Go(func() {
			for pause.For(ctx, cmp.Or(w.Every, Interval)) {
				_ = w.Reload() // Report has the error
			}
		})
	}
	loops.Wait()
}

// Reload reloads all files now.
func (g Group) Reload() (err error) {
	for _, w := range g {
		err = errors.Join(err, w.Reload())
	}
	return err
}

// Warnings describes the files whose current contents are not in use.
func (g Group) Warnings() (out []string) {
	for _, w := range g {
		if err := w.Source.Err(); err != nil {
			out = append(out, fmt.Sprintf("reloading %s failed, so the previous version stays in use: %v", w.Name, err))
		}
	}
	return out
}
