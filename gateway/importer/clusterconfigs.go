package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/pause"
)

// maxRefusals is how often a broker that works must fail DescribeConfigs before the settings count as unknown.
const maxRefusals = 3

// refusal is the error of a source that does not implement DescribeConfigs.
type refusal struct{ error }

// readConfigs sets the settings of the topics, and returns why some stay unknown.
func (c *Cluster) readConfigs(ctx context.Context, brokers []int32, topics []sourceTopic) (map[string]error, error) {
	unknown := map[string]error{}
	for some := range slices.Chunk(topics, 100) {
		req, byName := kmsg.NewPtrDescribeConfigsRequest(), map[string]*sourceTopic{}
		for i, t := range some {
			if t.err == nil {
				byName[t.name], unknown[t.name] = &some[i], errors.New("no settings in the response")
				req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
					ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
				})
			}
		}
		if len(req.Resources) == 0 {
			continue
		}
		resp, err := c.describeConfigs(ctx, brokers, req)
		if _, ok := errors.AsType[refusal](err); ok {
			for _, t := range topics {
				unknown[t.name] = err
			}
			break
		} else if err != nil {
			return nil, fmt.Errorf("read the source's settings: %w", err)
		}
		for _, r := range resp.Resources {
			if t := byName[r.ResourceName]; t != nil && r.ErrorCode == 0 {
				t.configs = configsOf(r)
			} else if t != nil {
				unknown[t.name] = kerr.ErrorForCode(r.ErrorCode)
			}
		}
	}
	return unknown, nil
}

// describeConfigs asks the brokers in turn. A source that does not implement the request may close the
// connection, which looks like a failure of the network. So a failure counts as a refusal only if the
// broker then answers another request, and the source has never answered this one.
func (c *Cluster) describeConfigs(
	ctx context.Context, brokers []int32, req *kmsg.DescribeConfigsRequest,
) (*kmsg.DescribeConfigsResponse, error) {
	if len(brokers) == 0 {
		return nil, kerr.BrokerNotAvailable
	}
	retriable := func(r kmsg.DescribeConfigsResponseResource) bool {
		return kerr.IsRetriable(kerr.ErrorForCode(r.ErrorCode))
	}
	for began, attempt, refusals := time.Now(), 1, 0; ; attempt++ {
		broker := c.kafka.Broker(int(brokers[attempt%len(brokers)]))
		resp, err := req.RequestWith(ctx, broker)
		if err == nil {
			c.described = true
			if attempt >= maxRefusals || !slices.ContainsFunc(resp.Resources, retriable) {
				return resp, nil
			}
		} else if !c.described && answers(ctx, broker) {
			refusals++
			if c.refused || refusals == maxRefusals {
				c.refused = true
				return nil, refusal{err}
			}
		} else if time.Since(began) > retryTimeout && attempt >= len(brokers) {
			return nil, err
		}
		if !pause.For(ctx, followEvery) {
			return nil, ctx.Err()
		}
	}
}

func answers(ctx context.Context, broker kmsg.Requestor) bool {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would select all
	_, err := req.RequestWith(ctx, broker)
	return err == nil
}

func configsOf(r kmsg.DescribeConfigsResponseResource) map[string]string {
	if len(r.Configs) == 0 {
		return nil
	}
	out := map[string]string{}
	for _, setting := range r.Configs {
		if setting.Value != nil {
			out[setting.Name] = *setting.Value
		}
	}
	return out
}
