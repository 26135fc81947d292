package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// verifyResult is the outcome for one partition.
type verifyResult struct {
	Topic      string              `json:"topic"`
	Partition  int32               `json:"partition"`
	Segments   int                 `json:"segments"`
	Bytes      int64               `json:"bytes_read"`
	Repairs    []string            `json:"repairs"`
	Unreadable []client.Unreadable `json:"unreadable"`
	Error      string              `json:"error,omitempty"`

	FollowerProblems []string `json:"follower_problems,omitempty"`
	Notes            []string `json:"notes,omitempty"`
	UncheckedNodes   []int32  `json:"unchecked_nodes,omitempty"`

	Lost []client.LostObjects `json:"lost,omitempty"`

	replicated bool
}

func newVerifyResult(topic string, partition int32) verifyResult {
	return verifyResult{Topic: topic, Partition: partition, Repairs: []string{}, Unreadable: []client.Unreadable{}}
}

func verifyCommand() *cobra.Command {
	var a adminFlags
	var deep bool
	cmd := &cobra.Command{
		Use:   "verify [TOPIC | TOPIC/PARTITION]",
		Short: "Check uploaded segments for loss or corruption, and repair them from intact copies",
		Long: `Checks that every uploaded segment exists, has the recorded size, can be read and
has valid metadata. A corrupt segment is repaired if an intact copy exists. No
record is discarded. In a cluster, the followers' disks are checked and
repaired too, and their records repair the bucket. Progress goes to standard
error. The exit status is 1 if corruption remains or a partition could
not be checked.

It also looks for the modules, data sets and trash that the topics need, and
fails if any are lost. "strandline bucket check --deep" reads their content.`,
		Example: "  strandline verify\n  strandline verify orders --deep",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usageError{errors.New("verify takes at most one topic or partition")}
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			results, err := partitionsToVerify(c, &a, args)
			if err != nil {
				return err
			}
			if err := verifyAll(c, a.client(), results, deep); err != nil {
				return err
			}
			lost, unchecked := findLost(c, a.client(), args)
			for _, l := range lost {
				r := resultFor(&results, l)
				r.Lost = append(r.Lost, l)
			}
			out := c.OutOrStdout()
			if a.json {
				if err := printJSON(c, results); err != nil {
					return err
				}
				out = io.Discard
			}
			return errors.Join(printVerified(out, results), lostError(lost), unchecked)
		},
	}
	a.add(cmd)
	cmd.Flags().BoolVar(&deep, "deep", false, "also read every record on disk and in the bucket, and compare checksums")
	return cmd
}

// verifyAll fills in the results, several partitions at a time. It fails only if it is interrupted.
func verifyAll(c *cobra.Command, api *client.Client, results []verifyResult, deep bool) error {
	const partitionsAtOnce = 4
	var partitions errgroup.Group
	partitions.SetLimit(partitionsAtOnce)
	var printing sync.Mutex
	for i := range results {
		r := &results[i]
		partitions.Go(func() error {
			r.verify(c.Context(), api, deep, func(progress string) {
				printing.Lock()
				defer printing.Unlock()
				human.Fprintf(c.ErrOrStderr(), "[%d/%d] %s/%d: %s\n", i+1, len(results), r.Topic, r.Partition, progress)
			})
			return c.Context().Err()
		})
	}
	return partitions.Wait()
}

func partitionsToVerify(c *cobra.Command, a *adminFlags, names []string) ([]verifyResult, error) {
	if len(names) == 0 {
		topics, err := a.client().Topics(c.Context())
		if err != nil {
			return nil, err
		}
		for _, t := range topics {
			names = append(names, t.Name)
		}
	}
	out := []verifyResult{}
	for _, name := range names {
		topic, partitions, err := partitionsOf(c, a, name)
		if err != nil {
			return nil, err
		}
		for _, p := range partitions {
			out = append(out, newVerifyResult(topic, p))
		}
	}
	return out, nil
}

func (r *verifyResult) verify(ctx context.Context, api *client.Client, deep bool, progress func(string)) {
	for from := int64(0); from >= 0; {
		page, err := r.page(ctx, api, client.Verify{From: from, Deep: deep})
		if err != nil {
			r.Error = err.Error()
			return
		}
		r.Segments, r.Bytes = r.Segments+page.Segments, r.Bytes+page.Bytes
		r.Repairs, r.Unreadable = append(r.Repairs, page.Repairs...), page.Unreadable
		for _, f := range page.Followers {
			r.addFollower(f)
		}
		if from = page.Next; from >= 0 {
			progress(fmt.Sprintf("at offset %d of %d", from, page.LogEnd))
		}
	}
	progress(fmt.Sprintf("checked %s, read %s", human.Count(r.Segments, "segment"), humanBytes(r.Bytes)))
}

// page verifies one page. Repairing a follower begins a leader epoch, which can interrupt the next page.
func (r *verifyResult) page(ctx context.Context, api *client.Client, in client.Verify) (client.Verified, error) {
	for attempt := 1; ; attempt++ {
		page, err := api.Verify(ctx, r.Topic, r.Partition, in)
		if err == nil || len(r.Repairs) == 0 || attempt == 3 || ctx.Err() != nil {
			return page, err
		}
		time.Sleep(time.Second)
	}
}

func (r *verifyResult) addFollower(f client.VerifiedFollower) {
	add := func(to *[]string, findings []string) {
		for _, text := range findings {
			if text = fmt.Sprintf("the follower on node %d: %s", f.Node, text); !slices.Contains(*to, text) {
				*to = append(*to, text)
			}
		}
	}
	r.Segments, r.Bytes = r.Segments+f.Segments, r.Bytes+f.Bytes
	r.replicated = true
	add(&r.Repairs, f.Repairs)
	add(&r.FollowerProblems, f.Problems)
	add(&r.Notes, f.Notes)
	if f.Unchecked && !slices.Contains(r.UncheckedNodes, f.Node) {
		r.UncheckedNodes = append(r.UncheckedNodes, f.Node)
	}
}

// mayBeRepairable returns advice if offsets are unreadable, but an intact copy may exist on a disk.
func (r *verifyResult) mayBeRepairable() error {
	onDisk := func(u client.Unreadable) bool { return u.Tier == "local" }
	var advice string
	switch {
	case len(r.Unreadable) == 0:
		return nil
	case r.Error != "":
		advice = "its verification did not finish: verify again"
	case len(r.UncheckedNodes) > 0:
		advice = fmt.Sprintf("the replica on node %d may have them: start or upgrade that node, or repair its log if "+
			"`strandline status` shows that as offline, and verify again", r.UncheckedNodes[0])
	case r.replicated && slices.ContainsFunc(r.Unreadable, onDisk):
		advice = "another replica may have them: verify again once all replicas are in sync"
	default:
		return nil
	}
	return fmt.Errorf("some offsets of %s/%d are unreadable, but %s; if that fails, see docs/operate/failures.md",
		r.Topic, r.Partition, advice)
}

// printVerified prints the findings, and returns an error unless every partition is intact.
func printVerified(w io.Writer, results []verifyResult) error {
	var segments, repairs, unreadable, failed, followers int
	for _, r := range results {
		segments, repairs, unreadable = segments+r.Segments, repairs+len(r.Repairs), unreadable+len(r.Unreadable)
		for _, repair := range r.Repairs {
			human.Fprintf(w, "%s/%d: repaired %s\n", r.Topic, r.Partition, repair)
		}
		for _, u := range r.Unreadable {
			human.Fprintf(w, "%s/%d: unreadable offsets [%d,%d), tier %s: %s\n", r.Topic, r.Partition, u.From, u.End, u.Tier, u.Reason)
		}
		for _, l := range r.Lost {
			human.Fprintf(w, "%s/%d: %s\n", r.Topic, r.Partition, l.Detail)
		}
		followers += len(r.FollowerProblems)
		for _, text := range slices.Concat(r.FollowerProblems, r.Notes) {
			human.Fprintf(w, "%s/%d: %s\n", r.Topic, r.Partition, text)
		}
		if r.Error != "" {
			failed++
			human.Fprintf(w, "%s/%d: not verified: %s\n", r.Topic, r.Partition, r.Error)
		}
	}
	human.Fprintf(w, "partitions: %d, local and remote segments: %d, repaired: %d, unreadable: %d\n", len(results), segments, repairs, unreadable)
	for _, r := range results {
		if err := r.mayBeRepairable(); err != nil {
			return err
		}
	}
	switch {
	case unreadable > 0:
		return errors.New("some offsets are unreadable: restore their segments and verify again, " +
			"as `strandline bucket copy BACKUP --repair` does with a backup that has them, " +
			"or stop all nodes and run `strandline recover` if you have put their objects back, " +
			"or accept their loss with `strandline topic reopen TOPIC/PARTITION --accept-loss`")
	case failed > 0:
		return fmt.Errorf("%d of %s could not be verified", failed, human.Count(len(results), "partition"))
	case followers > 0:
		return errors.New("some followers are damaged: repair them as described above")
	}
	return nil
}
