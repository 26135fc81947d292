package main

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
)

func benchRebuildCommand() *cobra.Command {
	var o bench.RebuildOptions
	var asJSON bool
	indexBytes := byteSize(64 << 10)
	cmd := &cobra.Command{
		Use:   "rebuild",
		Short: "Measure how long restoring a cluster from a generated bucket takes",
		Long: `Generates a bucket with many small segments, then times a dry run and a real rebuild. It
uses a temporary directory, or a new prefix in --bucket, and removes it afterwards.`,
		Example: "  strandline bench rebuild --segments 1000\n  strandline bench rebuild --segments 10000 --partitions 100 --bucket 's3://scratch?region=eu-central-1'",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			l, err := loadConfig(c)
			if err != nil {
				return usageError{err}
			}
			o.CompanionBytes = int(indexBytes)
			if err := o.Valid(); err != nil {
				return usageError{err}
			}
			if o.Work, err = os.MkdirTemp("", "strandline-bench-"); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(o.Work)) }()
			o.Config, o.Log = l.Config, hclog.NewNullLogger()
			if o.Config.Bucket, err = ownPrefix(l.Bucket, o.Work); err != nil {
				return usageError{err}
			}
			if directory, ok := strings.CutPrefix(o.Config.Bucket, "dir:"); ok { // deleting objects leaves empty directories behind
				defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
			}
			rep, err := bench.Rebuild(c.Context(), o)
			return printReport(c, asJSON, rep.MadeSeconds > 0, &rep, err)
		},
	}
	addBucketFlags(cmd)
	cmd.Flags().IntVar(&o.Segments, "segments", 1000, "number of segments to generate in the bucket")
	cmd.Flags().IntVarP(&o.Partitions, "partitions", "p", 10, "number of partitions to spread the generated segments over")
	cmd.Flags().IntVar(&o.Known, "known", 50, "percentage of the segments recorded in the metadata snapshot; the rebuild finds the others by listing the bucket")
	cmd.Flags().Var(&indexBytes, "companion-bytes", "size of the indexes in each generated segment's metadata object")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// ownPrefix returns the bucket URL with a new random prefix appended, or a directory in work if
// bucket is empty.
func ownPrefix(bucket, work string) (string, error) {
	own := "strandline-bench-" + uuid.NewString()
	scheme, rest, _ := strings.Cut(bucket, ":")
	switch scheme {
	case "":
		return "dir:" + filepath.Join(work, "bucket"), nil
	case "dir":
		return "dir:" + filepath.Join(rest, own), nil
	case "s3":
		u, err := url.Parse(bucket)
		if err != nil {
			return "", fmt.Errorf("--bucket: %w", err)
		}
		u.Path = strings.TrimSuffix(u.Path, "/") + "/" + own
		return u.String(), nil
	}
	return "", fmt.Errorf("--bucket %s: use a URL such as dir:/path or s3://BUCKET/PREFIX", bucket)
}
