package rebuild

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers/remote"
)

// findPolicies reports the modules and data sets that topics name and the bucket lacks.
func (r *run) findPolicies(ctx context.Context) error {
	keys := map[string]bool{}
	for _, t := range r.state.Topics {
		for _, setting := range topicconfig.PolicySettingNames() {
			if digest, ok := strings.CutPrefix(t.Configs[setting], "sha256:"); ok {
				keys["policies/"+digest+".wasm"] = true
			} else if name, version, ok := strings.Cut(t.Configs[setting], "@"); ok {
				keys["datasets/named/"+name+"/"+version] = true
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		o, err := stat(ctx, r.bucket, key)
		if err != nil && !errors.Is(err, remote.ErrChecksum) {
			return unavailable(r.bucket, err)
		}
		if o == nil {
			r.report.MissingPolicies = append(r.report.MissingPolicies, key)
		}
	}
	return nil
}
