package stale

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Policies returns the keys of the modules and data sets that topics name and the bucket lacks.
func Policies(ctx context.Context, b remote.Bucket, topics []control.Topic) ([]string, error) {
	missing := []string{}
	keys := map[string]bool{}
	for _, t := range topics {
		for _, setting := range topicconfig.PolicySettingNames() {
			if digest, ok := strings.CutPrefix(t.Configs[setting], "sha256:"); ok {
				keys["policies/"+digest+".wasm"] = true
			} else if name, version, ok := strings.Cut(t.Configs[setting], "@"); ok {
				keys["datasets/named/"+name+"/"+version] = true
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		switch _, err := b.Stat(ctx, key); {
		case errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrChecksum):
			missing = append(missing, key)
		case err != nil:
			return nil, tiers.E(tiers.RemoteUnavailable, "look for", key, "%w", err)
		}
	}
	return missing, nil
}
