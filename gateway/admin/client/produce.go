package client

import (
	"context"
	"net/http"
)

// Produced lists the result for each record, in request order.
type Produced struct {
	Records  []Written `json:"records"`
	Warnings []string  `json:"warnings,omitempty"`
}

// Written is the position of a record. Offset is -1 if the record was not written.
type Written struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// Produce writes records to a topic. Keyed records are partitioned as by Kafka's clients, and the
// others all go to one partition. After a partial failure, Problem.Records shows which were
// written.
func (c *Client) Produce(ctx context.Context, topic string, rs ...Record) ([]Written, error) {
	return c.produce(ctx, topicPath(topic), rs)
}

// ProduceTo writes records to one partition.
func (c *Client) ProduceTo(ctx context.Context, topic string, partition int32, rs ...Record) ([]Written, error) {
	return c.produce(ctx, partitionPath(topic, partition), rs)
}

func (c *Client) produce(ctx context.Context, path string, rs []Record) ([]Written, error) {
	var out Produced
	in := struct {
		Records []Record `json:"records"`
	}{rs}
	err := c.do(ctx, http.MethodPost, path+"/produce", in, &out)
	return out.Records, err
}
