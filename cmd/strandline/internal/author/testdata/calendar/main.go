// Expires segments from before the current month in Tokyo, using packages that import WASI's
// file functions.
package main

import (
	"errors"
	"io"
	"os"
	"text/template"
	"time"
	_ "time/tzdata"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

type calendar struct{ zone *time.Location }

func init() { tlp.Retention(&calendar{}) }

func main() {}

func (c *calendar) Valid() (err error) {
	if _, err := os.ReadDir("."); err == nil {
		return errors.New("the policy can read a directory")
	}
	if c.zone, err = time.LoadLocation("Asia/Tokyo"); err != nil {
		return err
	}
	return template.Must(template.New("").Parse("{{.}}")).Execute(io.Discard, c.zone)
}

func (c *calendar) Retain(p *tlp.Pass, out []tlp.Decision) error {
	year, month, _ := time.UnixMilli(p.Now).In(c.zone).Date()
	start := time.Date(year, month, 1, 0, 0, 0, 0, c.zone).UnixMilli()
	for i, s := range p.Segments() {
		if s.MaxTimestamp < start {
			out[i].Action = tlp.Expire
		}
	}
	return nil
}

// Compact makes the SDK's types reachable for the template's reflection, which keeps all their
// methods. None of those may import a function of a later ABI.
func (c *calendar) Compact(*tlp.Batch, *tlp.Verdicts) error { return nil }
