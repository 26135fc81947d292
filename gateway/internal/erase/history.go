package erase

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// History returns the requests of all topics, including deleted ones, oldest first. Each has its topic's ID.
// A request is repeated for each earlier topic of the name whose trash it covers.
func (s *Service) History(ctx context.Context) ([]client.Erase, error) {
	all, err := s.read(ctx)
	out := []client.Erase{}
	for _, p := range all.parts {
		e := shown(p)
		e.ID, e.TopicID, e.Partitions = cmp.Or(p.Selector.Group, p.Selector.ID), p.TopicID.String(), []client.ErasePartition{}
		out = append(out, e)
		for _, c := range p.Trash {
			if c.ID != p.TopicID && c.Name == e.Topic {
				e.TopicID = c.ID.String()
				out = append(out, e)
			}
		}
	}
	return out, err
}
