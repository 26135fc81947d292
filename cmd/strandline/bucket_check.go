package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/human"
)

func bucketCheckCommand() *cobra.Command {
	var buckets bucketFlags
	var checker backup.Checker
	var maxAge time.Duration
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "check URL",
		Short: "Check whether a bucket or backup is whole, and how old it is",
		Long: `Reads a bucket as a rebuild would, without a node and without writing to it. The exit status
is 1 if anything is missing or corrupt, or if the bucket is older than --max-age.

A backup is as old as its last complete round. A live bucket is as old as its last write of
metadata, and an idle node writes none.

` + bucketURLHelp,
		Example: "  strandline bucket check dir:/mnt/backup --max-age 1h\n" +
			"  strandline bucket check 's3://backup/main?profile=backup' --deep",
		Args: exactly("URL"),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("max-age") && maxAge <= 0 {
				return usageError{errors.New("--max-age must be positive")}
			}
			b, err := buckets.open(c.Context(), args[0], sourceBucket)
			if err != nil {
				return err
			}
			defer func() { _ = b.Close() }() // it was only read
			began := time.Now()
			stop := showProgress(c.Context(), c.ErrOrStderr(), func(context.Context) string { return checker.String() })
			checked, err := checker.Check(c.Context(), withArchiveTiers(withRetry(b)))
			stop()
			age := max(began.Sub(checked.At), 0)
			if err != nil && checked.Bucket == "" {
				return err
			}
			verdict := doctor.Judge(c.Context(), b)
			findings := findingsOf(verdict, checked.Archived)
			printStoreFindings(c, findings.lines("the bucket")) // they can explain why a deep check has failed
			switch {
			case err != nil:
				return err
			case asJSON:
				err = printJSON(c, struct {
					backup.Checked
					storeFindings
				}{checked, findings})
			default:
				printChecked(c.OutOrStdout(), checked, verdict, age, checker.Deep)
			}
			return cmp.Or(err, checkVerdict(checked, age, maxAge))
		},
	}
	buckets.add(cmd)
	cmd.Flags().BoolVar(&checker.Deep, "deep", false, "also read every record and compare the checksums")
	cmd.Flags().DurationVar(&maxAge, "max-age", 0, "fail if the bucket is older than this, such as 1h or 2d")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printChecked(w io.Writer, c backup.Checked, v doctor.Verdict, age time.Duration, deep bool) {
	what, when := "the live bucket", "its metadata was last written"
	if c.Source != "" {
		what, when = "a backup", "its last complete round read "+c.Source
	} else if c.MovedTo != "" {
		what = "a retired bucket, now at " + c.MovedTo + ","
	}
	human.Fprintf(w, "%s is %s of cluster %s\n", c.Bucket, what, c.Cluster)
	if !c.At.IsZero() {
		human.Fprintf(w, "%s at %s, %s ago\n", when, c.At.Format(time.RFC3339), age.Round(time.Second))
	}
	human.Fprintf(w, "%s, %s, %s (%s)\n", human.Count(c.Topics, "topic"), human.Count(c.Partitions, "partition"),
		human.Count(c.Segments, "segment"), humanBytes(c.Bytes))
	printErasures(w, "covers erase request", c.Erasures, v)
	printSome(w, "archived", c.Archived)
	printSome(w, "fault", c.Faults)
	printSome(w, "lost from the trash", c.LostTrash)
	fmt.Fprintln(w, "note: no bucket has the records that classic topics have not uploaded yet")
	switch {
	case !c.Whole || len(c.LostTrash) > 0:
	case len(c.Archived) > 0:
		fmt.Fprintln(w, "result: nothing is missing, but the archived objects must be restored before they can be read")
	case deep:
		human.Fprintf(w, "result: whole; read %s\n", humanBytes(c.BytesRead))
	default:
		fmt.Fprintln(w, "result: whole; --deep also reads the records and the trash")
	}
}

var errTrashLost = errors.New("the topics are whole, but " + trashRemedy)

func checkVerdict(c backup.Checked, age, maxAge time.Duration) error {
	switch {
	case !c.Whole && c.Source != "":
		return errors.New("the backup is not whole: delete any object that is named as corrupt, and run " +
			"`strandline bucket copy` again, which reports whether the source needs a repair too")
	case !c.Whole:
		return errors.New("the bucket is not whole: repair it with `strandline verify --deep`, and then from a backup " +
			"with `strandline bucket copy --repair`")
	case len(c.LostTrash) > 0:
		return errTrashLost
	case maxAge > 0 && age > maxAge:
		return fmt.Errorf("the bucket is %s old, and --max-age is %s", age.Round(time.Millisecond), maxAge)
	}
	return nil
}
