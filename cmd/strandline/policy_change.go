package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// policyChange is the JSON output of a command that changes a topic's policy.
type policyChange struct {
	client.TopicPolicy
	From attached `json:"from"`
	To   attached `json:"to"`
}

// attached is a topic's policy with its settings.
type attached struct {
	Name     string `json:"name"`   // NAME@VERSION, empty if the module cannot be read
	Digest   string `json:"digest"` // empty: none, retention.* decides
	Settings string `json:"settings"`
	DataSet  string `json:"dataset,omitempty"` // of a retention policy
}

func attachedTo(p client.TopicPolicy) attached {
	return attached{p.Name, p.Digest, p.Settings, p.DataSet}
}

func (p attached) String() string {
	if p.DataSet != "" {
		p.Settings += " and the data set " + p.DataSet
	}
	switch {
	case p.Digest == "":
		return "no policy (the retention.* settings apply)"
	case p.Name == "":
		return p.Digest + " with settings " + human.Escape(p.Settings)
	}
	return p.Name + " with settings " + human.Escape(p.Settings) + ", " + p.Digest
}

// changePolicy changes a topic's policy and prints the old and the new one.
func changePolicy(c *cobra.Command, a *adminFlags, topic string, change func(*client.Client) error) error {
	node := a.client()
	before, err := node.TopicPolicy(c.Context(), topic)
	if err != nil {
		return err
	}
	if err := change(node); err != nil {
		return err
	}
	after, err := node.TopicPolicy(c.Context(), topic)
	if err != nil {
		return err
	}
	out := policyChange{after, attachedTo(before), attachedTo(after)}
	if a.json {
		return printJSON(c, out)
	}
	return out.print(c.OutOrStdout())
}

func (p policyChange) print(w io.Writer) error {
	text := fmt.Sprintf("topic %s used %v\ntopic %[1]s now uses %[3]v\n", p.Topic, p.From, p.To)
	switch {
	case p.From == p.To:
		text = fmt.Sprintf("topic %s already uses %v; if the policy was suspended after failures, it runs again\n", p.Topic, p.To)
	case p.From.Digest != "":
		text += fmt.Sprintf("to undo: strandline policy rollback %s\n", p.Topic)
	}
	if _, err := io.WriteString(w, text); err != nil {
		return err
	}
	return printPolicies(w, []client.TopicPolicy{p.TopicPolicy})
}
