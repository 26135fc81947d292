package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// evictTime is the timeout for evicting a topic's local segments.
const evictTime = 10 * time.Minute

// evict rolls, uploads and evicts all local segments, then restores the topic's retention
// settings.
func evict(ctx context.Context, a *client.Client, topic string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, evictTime)
	defer cancel()
	t, err := a.Topic(ctx, topic)
	if err != nil {
		return fmt.Errorf("evict topic %s: %w", topic, err)
	}
	none := "0"
	change, back := map[string]*string{}, map[string]*string{}
	for _, name := range []string{"local.retention.ms", "local.retention.bytes"} {
		change[name], back[name] = &none, nil
		if v, set := t.Configs[name]; set {
			back[name] = &v
		}
	}
	for _, p := range t.Detail {
		if err := errors.Join(a.Roll(ctx, topic, p.Index), a.Copy(ctx, topic, p.Index, true)); err != nil {
			return fmt.Errorf("evict topic %s, partition %d: %w", topic, p.Index, err)
		}
	}
	defer func() { // a failed request may still have been applied
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		err = errors.Join(err, a.AlterConfigs(bounded, topic, back))
	}()
	if err := a.AlterConfigs(ctx, topic, change); err != nil {
		return fmt.Errorf("evict topic %s: %w", topic, err)
	}
	for _, p := range t.Detail {
		if err := a.Retain(ctx, topic, p.Index, true); err != nil {
			return fmt.Errorf("evict topic %s, partition %d: %w", topic, p.Index, err)
		}
	}
	if t, err = a.Topic(ctx, topic); err != nil {
		return fmt.Errorf("evict topic %s: %w", topic, err)
	}
	for _, p := range t.Detail {
		if p.LocalLogStart < p.HighWatermark {
			return fmt.Errorf("evict topic %s: partition %d still has offsets %d to %d on local disk: see `strandline segments %s/%d --explain`",
				topic, p.Index, p.LocalLogStart, p.HighWatermark, topic, p.Index)
		}
	}
	return nil
}
