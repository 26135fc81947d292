package main

// The part of verify that concerns policies and the trash.

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// findLost returns what the bucket has lost of the named topics or partitions, or of all.
func findLost(c *cobra.Command, api *client.Client, names []string) (lost []client.LostObjects, _ error) {
	if len(names) == 0 {
		names = []string{""}
	}
	for _, name := range names {
		topic, index, single := strings.Cut(name, "/")
		got, err := api.VerifyBucket(c.Context(), client.VerifyBucket{Topic: topic})
		if p, ok := errors.AsType[*client.Problem](err); ok && p.Status == http.StatusNotFound {
			fmt.Fprintln(c.ErrOrStderr(), "note: the node's release does not verify policies and the trash")
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("the policies and the trash could not be verified: %w", err)
		}
		for _, l := range got.Lost {
			if !single || l.Setting != "" || index == fmt.Sprint(l.Partition) {
				lost = append(lost, l)
			}
		}
	}
	return lost, nil
}

// resultFor returns the result that reports a loss. It adds one for the trash of a partition that no longer exists.
func resultFor(results *[]verifyResult, l client.LostObjects) *verifyResult {
	i := slices.IndexFunc(*results, func(r verifyResult) bool {
		return r.Topic == l.Topic && (l.Setting != "" || r.Partition == l.Partition)
	})
	if i < 0 {
		i = len(*results)
		*results = append(*results, newVerifyResult(l.Topic, l.Partition))
	}
	return &(*results)[i]
}

const trashRemedy = "the trash has lost objects: restore them with `strandline bucket copy BACKUP --repair`, or " +
	"save the rest with `strandline topic restore TOPIC --accept-loss` and then run `strandline trash empty TOPIC`"

// lostError returns the remedy for the most urgent loss, or nil.
func lostError(lost []client.LostObjects) error {
	switch {
	case slices.ContainsFunc(lost, func(l client.LostObjects) bool { return l.Setting != "" }):
		return errors.New("modules or data sets are missing from the bucket: restore them with " +
			"`strandline bucket copy BACKUP --repair`, or push them again")
	case len(lost) > 0:
		return errors.New(trashRemedy)
	}
	return nil
}
