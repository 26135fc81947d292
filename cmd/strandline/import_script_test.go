package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/pause"
)

func TestImportScriptKeepsTheSaferSetting(t *testing.T) {
	node := startNode(t, func(*gateway.Config, *gateway.Deps) {})
	source := &shell{t: t, admin: node.AdminAddr()}
	target := &shell{t: t, admin: startNode(t, func(*gateway.Config, *gateway.Deps) {}).AdminAddr()}
	source.must("topic", "create", "orders")
	source.with("k:1\nk:2\n").must("topic", "produce", "orders", "-K:")
	command := []string{"import", "orders", "--yes", "--from", node.KafkaAddr()}

	following, stop := context.WithCancel(t.Context())
	follow, stopped := root(), make(chan error)
	follow.SetArgs(append(command, "--follow", "--admin", target.admin))
	follow.SetOut(io.Discard)
	follow.SetErr(io.Discard)
	go func() { stopped <- follow.ExecuteContext(following) }()
	for api := client.New(target.admin, nil); pause.For(t.Context(), progressInterval/100); {
		if topic, err := api.Topic(t.Context(), "orders"); err == nil && topic.Detail[0].LogEnd == 2 {
			break
		}
	}
	stop()
	<-stopped

	source.must("topic", "config", "orders", "--yes", "--set", "cleanup.policy=compact")
	out, warnings, code := target.run(append(command, "--quiet-period", "0s")...)
	if code != 0 || !strings.Contains(warnings, "keeps safer ones") {
		t.Errorf("status %d:\n%s%s", code, out, warnings)
	}
}
