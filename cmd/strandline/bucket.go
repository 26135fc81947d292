package main

import (
	"context"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

const bucketURLHelp = `A bucket is s3://BUCKET/PREFIX?endpoint=URL&region=NAME or dir:PATH. Credentials come from
the AWS environment, or from the profile that profile=NAME in the URL selects.`

func bucketCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "bucket", Short: "Back up, check and move a cluster's bucket"}
	group(cmd)
	cmd.AddCommand(bucketCopyCommand(), bucketCheckCommand())
	return cmd
}

// bucketFlags open buckets that a command line names, without a node's configuration.
type bucketFlags struct{ allowHTTP bool }

func (f *bucketFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.allowHTTP, "s3-allow-http", false, "allow an http:// endpoint on another machine")
}

// The prefixes of the variables that give one of a command's buckets its own keys.
const (
	sourceBucket = "SOURCE_"
	targetBucket = "TARGET_"
)

// open returns a bucket without retries. Only a target's directory may be missing.
func (f *bucketFlags) open(ctx context.Context, address, role string) (remote.Bucket, error) {
	if path, ok := strings.CutPrefix(address, "dir:"); ok && path != "" {
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		return dir.Open(fsys.OS{}, path, dir.Options{Unchanged: role != targetBucket, Dedicated: role == targetBucket})
	}
	if !strings.HasPrefix(address, "s3:") {
		return nil, usageError{errors.New("name a bucket as s3://BUCKET/PREFIX?endpoint=URL&region=NAME or dir:PATH")}
	}
	c := gateway.DefaultConfig()
	c.Bucket, c.S3.AllowHTTP, c.S3.SessionToken = address, f.allowHTTP, os.Getenv(role+"AWS_SESSION_TOKEN")
	c.S3.AccessKey, c.S3.SecretKey = os.Getenv(role+"AWS_ACCESS_KEY_ID"), os.Getenv(role+"AWS_SECRET_ACCESS_KEY")
	if err := c.ValidateShared(); err != nil {
		return nil, usageError{errors.New(strings.Replace(err.Error(), "set s3.allow_http", "add --s3-allow-http", 1))}
	}
	return gateway.OpenBucket(ctx, c)
}

// isInside reports whether deleting the directory or prefix of the outer bucket would delete the inner one too.
func isInside(inner, outer string) bool {
	in, out := placeOf(inner), placeOf(outer)
	return in != out && strings.HasPrefix(in, out)
}

// placeOf returns a bucket's store and path, with a final slash. Opening the bucket reports an invalid address.
func placeOf(address string) string {
	if path, ok := strings.CutPrefix(address, "dir:"); ok {
		path, _ = filepath.Abs(path)
		address = "dir:" + filepath.ToSlash(resolveLinks(path))
	} else if u, err := url.Parse(address); err == nil {
		address = strings.TrimRight(u.Query().Get("endpoint"), "/") + " " + u.Host + u.Path
	}
	return strings.TrimRight(address, "/") + "/"
}

// resolveLinks follows the symbolic links in the part of a path that exists.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveLinks(parent), filepath.Base(path))
	}
	return path
}

func withRetry(b remote.Bucket) remote.Bucket { return remote.WithRetry(b, remote.RetryOptions{}) }

// printSome prints the first lines of a list that can be very long.
func printSome(w io.Writer, label string, lines []string) {
	const most = 20
	for _, line := range lines[:min(len(lines), most)] {
		human.Fprintf(w, "%s: %s\n", label, line)
	}
	if len(lines) > most {
		human.Fprintf(w, "%s: %d more, which --json lists\n", label, len(lines)-most)
	}
}
