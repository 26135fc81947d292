package policies

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Cluster connects the catalogs of nodes that share a control database store and a bucket. They then
// agree on quarantines and automatic rollbacks, and each can read the journals of all.
type Cluster struct {
	Node      tiers.NodeID
	Documents control.DocumentWriter // Publish should be nil: the state need not survive a rebuild
	// TopicExists, if set, lets the catalog remove the state of deleted topics.
	TopicExists func(name string) bool
}

const (
	healthKind     = "policy-health/1" // one document per topic (docs/internals/format/policy-journal.md)
	maxTracked     = 16                // policies per topic; the oldest is dropped
	clusterTimeout = 30 * time.Second
)

// invocation identifies a policy that runs for a partition.
type invocation struct {
	partition.Policy
	tiers.TopicPartition
	kind plugins.Kind
	role partition.PolicyRole
}

// topicHealth records how the policies of a topic have behaved. It stops changing once a policy
// is past its trial and succeeds, so healthy policies cause no writes.
type topicHealth struct {
	Policies  []policyHealth            `json:"policies,omitempty"`
	Rollbacks map[plugins.Kind]rollback `json:"rollbacks,omitempty"`
}

type policyHealth struct {
	Kind     plugins.Kind     `json:"kind"`
	Module   string           `json:"module"`
	Settings string           `json:"settings_sha256"`
	Trial    trial            `json:"trial"`
	Failing  map[int32]streak `json:"failing,omitempty"` // by partition
}

// of returns the record of a policy, and adds it if necessary.
func (h *topicHealth) of(kind plugins.Kind, p partition.Policy) *policyHealth {
	settings := fmt.Sprintf("%x", sha256.Sum256([]byte(p.Settings+p.DataSet+p.Format+p.Rules)))
	i := slices.IndexFunc(h.Policies, func(x policyHealth) bool { return x.Kind == kind && x.Module == p.Module && x.Settings == settings })
	if i < 0 {
		h.Policies = append(h.Policies[max(0, len(h.Policies)+1-maxTracked):], policyHealth{Kind: kind, Module: p.Module, Settings: settings})
		i = len(h.Policies) - 1
	}
	return &h.Policies[i]
}

// storedError is the class and text of a failure.
type storedError struct {
	Class plugins.Class `json:"class"`
	Text  string        `json:"text"`
}

func storeError(err error) storedError { return storedError{plugins.ClassOf(err), err.Error()} }

func (e storedError) Error() string { return e.Text }
func (e storedError) Unwrap() error { return &plugins.Failure{Class: e.Class, Err: errors.New(e.Text)} }

// updateHealth reads and changes a topic's state atomically. It may call edit more than once.
func (c *Catalog) updateHealth(topic string, edit func(*topicHealth)) error {
	if c.o.Cluster == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		h := c.health[topic]
		if edit(&h); len(h.Policies) > 0 {
			c.health[topic] = h
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(c.life, clusterTimeout)
	defer cancel()
	return c.o.Cluster.Documents.Update(ctx, healthKind, topic, func(body []byte) ([]byte, error) { return editHealth(body, edit) })
}

// editHealth treats an unreadable document as empty, which only restarts the failure counts.
func editHealth(body []byte, edit func(*topicHealth)) ([]byte, error) {
	var h topicHealth
	if json.Unmarshal(body, &h) != nil {
		h = topicHealth{}
	}
	if edit(&h); len(h.Policies) == 0 {
		return nil, nil
	}
	return json.Marshal(h)
}

// updateAllHealth applies edit to every topic, and removes the shared state of deleted topics.
func (c *Catalog) updateAllHealth(edit func(*topicHealth)) error {
	cluster := c.o.Cluster
	if cluster == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		for topic, h := range c.health {
			edit(&h)
			c.health[topic] = h
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(c.life, clusterTimeout)
	defer cancel()
	documents, err := cluster.Documents.Store.Documents(ctx, healthKind)
	for i := 0; i < len(documents) && err == nil; i++ {
		if topic := documents[i].Key; cluster.TopicExists == nil || cluster.TopicExists(topic) {
			err = c.updateHealth(topic, edit)
		} else {
			err = c.updateHealth(topic, func(h *topicHealth) { *h = topicHealth{} })
		}
	}
	return err
}

// tryUpdateHealth is updateHealth for callers that continue if the store is unavailable.
func (c *Catalog) tryUpdateHealth(topic string, edit func(*topicHealth)) (ok bool) {
	err := c.updateHealth(topic, edit)
	if err != nil && c.life.Err() == nil {
		c.o.Log.Warn("failed to read or update the failure history of the topic's policies in the control database", "topic", topic, "err", err)
	}
	return err == nil
}
