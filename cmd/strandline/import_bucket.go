package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/importer"
)

// bucketSourceFlags are the flags of an import from a bucket.
type bucketSourceFlags struct {
	bucketFlags
	address, until string
	source         importer.Bucket
}

func (f *bucketSourceFlags) add(c *cobra.Command) {
	f.bucketFlags.add(c)
	fs := c.Flags()
	fs.StringVar(&f.address, "from-bucket", "", "URL of a Strandline bucket or backup, as for \"strandline bucket check\"")
	fs.StringVar(&f.source.As, "as", "", "with --from-bucket, the name of the new topic")
	fs.StringVar(&f.until, "until", "",
		"with --from-bucket, end each partition before its first record at or after this time, such as 2026-05-04 or 2h")
	fs.BoolVar(&f.source.AcceptErased, "accept-erased", false,
		"with --from-bucket, import although that can bring back records that were erased here")
}

func (f *bucketSourceFlags) check(topics []string) error {
	switch {
	case f.address == "" && (f.source.As != "" || f.until != "" || f.source.AcceptErased):
		return errors.New("--as, --until and --accept-erased need --from-bucket")
	case f.source.As != "" && len(topics) != 1:
		return errors.New("--as needs exactly one topic")
	case f.until == "":
		return nil
	}
	ms, err := parseInstant("--until", f.until)
	f.source.Until = time.UnixMilli(int64(ms))
	return err
}
