package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// samples are requests for every API, with something known, something unknown
// and something wrong in each.
func samples(tb testing.TB, key, v int16, known tiers.TopicID) []kmsg.Request {
	tb.Helper()
	out := []kmsg.Request{}
	add := func(r kmsg.Request) { r.SetVersion(v); out = append(out, r) }
	switch key {
	case 0:
		for _, r := range []*kmsg.ProduceRequest{
			produceOf(-1, "known", 0, makeBatch(tb, 2, 10)), produceOf(-1, "unknown", 0, makeBatch(tb, 2, 10)),
			produceOf(1, "known", 0, nil), produceOf(7, "known", 0, makeBatch(tb, 1, 1)),
		} {
			if v >= 13 && r.Topics[0].Topic == "known" {
				r.Topics[0].TopicID = known
			}
			add(r)
		}
	case 1:
		for _, w := range []wanted{
			{name: "known", id: known, offset: 0},
			{name: "known", id: known, offset: 2},
			{name: "known", id: known, offset: 99},
			{name: "known", id: known, offset: -5},
			{name: "known", id: known, index: 77},
			{name: "unknown", id: tiers.TopicID{99}},
		} {
			r := fetchOf(v, w)
			r.MaxWaitMillis = 1
			add(r)
			committed := fetchOf(v, w)
			committed.MaxWaitMillis, committed.IsolationLevel = 1, 1
			add(committed)
		}
	case 2:
		for _, ts := range []int64{-1, -2, -3, -4, -5, -6, -7, 500, 5000} {
			r := kmsg.NewPtrListOffsetsRequest()
			r.ReplicaID = -1
			for _, name := range []string{"known", "unknown"} {
				rt := kmsg.NewListOffsetsRequestTopic()
				rt.Topic = name
				rp := kmsg.NewListOffsetsRequestTopicPartition()
				rp.Timestamp, rp.MaxNumOffsets = ts, 2
				rt.Partitions = append(rt.Partitions, rp)
				r.Topics = append(r.Topics, rt)
			}
			add(r)
		}
	case 3:
		add(kmsg.NewPtrMetadataRequest())
		r := kmsg.NewPtrMetadataRequest()
		for _, name := range []string{"known", "unknown", "not legal", "made-new"} {
			rt := kmsg.NewMetadataRequestTopic()
			rt.Topic = new(name)
			r.Topics = append(r.Topics, rt)
		}
		r.IncludeClusterAuthorizedOperations, r.IncludeTopicAuthorizedOperations = true, true
		add(r)
		if v >= 12 {
			r := kmsg.NewPtrMetadataRequest()
			for _, id := range []tiers.TopicID{known, {55}, {}} {
				rt := kmsg.NewMetadataRequestTopic()
				rt.TopicID = id
				r.Topics = append(r.Topics, rt)
			}
			add(r)
		}
	case 8:
		for _, member := range []string{"", "member"} {
			r := kmsg.NewPtrOffsetCommitRequest()
			r.Group, r.MemberID, r.Generation = "g", member, -1
			for _, name := range []string{"known", "unknown"} {
				rt := kmsg.NewOffsetCommitRequestTopic()
				rt.Topic = name
				if name == "known" {
					rt.TopicID = known
				}
				rp := kmsg.NewOffsetCommitRequestTopicPartition()
				rp.Offset, rp.Metadata = 1, new("m")
				rt.Partitions = append(rt.Partitions, rp)
				r.Topics = append(r.Topics, rt)
			}
			add(r)
		}
	case 9:
		for _, group := range []string{"g", "unknown", ""} {
			r := kmsg.NewPtrOffsetFetchRequest()
			r.Group = group
			rt := kmsg.NewOffsetFetchRequestTopic()
			rt.Topic, rt.Partitions = "known", []int32{0, 5}
			r.Topics = append(r.Topics, rt)
			rg := kmsg.NewOffsetFetchRequestGroup()
			rg.Group = group
			gt := kmsg.NewOffsetFetchRequestGroupTopic()
			gt.Topic, gt.TopicID, gt.Partitions = "known", known, []int32{0, 5}
			rg.Topics = append(rg.Topics, gt)
			r.Groups = append(r.Groups, rg)
			add(r)
			if v >= 2 {
				all := kmsg.NewPtrOffsetFetchRequest()
				all.Group = group
				allg := kmsg.NewOffsetFetchRequestGroup()
				allg.Group = group
				all.Groups = append(all.Groups, allg)
				add(all)
			}
		}
	case 10:
		for _, kind := range []int8{0, 1, 2} {
			r := kmsg.NewPtrFindCoordinatorRequest()
			r.CoordinatorKey, r.CoordinatorType, r.CoordinatorKeys = "g", kind, []string{"g", "h", ""}
			add(r)
		}
	case 11, 12, 13, 14, 15, 16, 42, 47, 68, 69:
		for _, r := range groupSamples(key) {
			add(r)
		}
	case 18:
		r := kmsg.NewPtrApiVersionsRequest()
		r.ClientSoftwareName, r.ClientSoftwareVersion = "strandline-test", "1.0"
		add(r)
		add(kmsg.NewPtrApiVersionsRequest())
	case 19:
		for _, check := range []bool{true, false} {
			r := kmsg.NewPtrCreateTopicsRequest()
			r.ValidateOnly = check
			for _, name := range []string{fmt.Sprint("new-", v), "known", "..", "twice", "twice"} {
				rt := kmsg.NewCreateTopicsRequestTopic()
				rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, 1, 1
				r.Topics = append(r.Topics, rt)
			}
			add(r)
		}
	case 20:
		r := kmsg.NewPtrDeleteTopicsRequest()
		r.TopicNames = []string{"unknown"}
		for _, id := range []tiers.TopicID{{}, {77}} {
			rt := kmsg.NewDeleteTopicsRequestTopic()
			rt.Topic, rt.TopicID = new("unknown"), id
			r.Topics = append(r.Topics, rt)
		}
		rt := kmsg.NewDeleteTopicsRequestTopic()
		rt.TopicID = tiers.TopicID{78}
		r.Topics = append(r.Topics, rt)
		add(r)
	case 21:
		r := kmsg.NewPtrDeleteRecordsRequest()
		for _, name := range []string{"known", "unknown"} {
			rt := kmsg.NewDeleteRecordsRequestTopic()
			rt.Topic = name
			for i, offset := range []int64{1, -1, 99} {
				rp := kmsg.NewDeleteRecordsRequestTopicPartition()
				rp.Partition, rp.Offset = int32(i), offset
				rt.Partitions = append(rt.Partitions, rp)
			}
			r.Topics = append(r.Topics, rt)
		}
		add(r)
		add(kmsg.NewPtrDeleteRecordsRequest())
	case 22:
		for _, id := range []*string{nil, new(""), new("tx")} {
			r := kmsg.NewPtrInitProducerIDRequest()
			r.TransactionalID = id
			add(r)
		}
	case 23:
		r := kmsg.NewPtrOffsetForLeaderEpochRequest()
		r.ReplicaID = -1
		for _, name := range []string{"known", "unknown"} {
			rt := kmsg.NewOffsetForLeaderEpochRequestTopic()
			rt.Topic = name
			for _, e := range []int32{0, 9} {
				rp := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
				rp.LeaderEpoch = e
				rt.Partitions = append(rt.Partitions, rp)
			}
			r.Topics = append(r.Topics, rt)
		}
		add(r)
	case 32:
		r := kmsg.NewPtrDescribeConfigsRequest()
		r.IncludeSynonyms, r.IncludeDocumentation = true, true
		for _, res := range []resource{{2, "known"}, {2, "unknown"}, {4, "1"}, {4, ""}, {4, "9"}, {8, "1"}} {
			rr := kmsg.NewDescribeConfigsRequestResource()
			rr.ResourceType, rr.ResourceName = res.kind, res.name
			r.Resources = append(r.Resources, rr)
		}
		add(r)
	case 33:
		r := kmsg.NewPtrAlterConfigsRequest()
		for _, res := range []resource{{2, "known"}, {2, "known"}, {4, "1"}, {2, "unknown"}} {
			rr := kmsg.NewAlterConfigsRequestResource()
			rr.ResourceType, rr.ResourceName = res.kind, res.name
			rc := kmsg.NewAlterConfigsRequestResourceConfig()
			rc.Name, rc.Value = "retention.ms", new("1")
			rr.Configs = append(rr.Configs, rc)
			r.Resources = append(r.Resources, rr)
		}
		add(r)
	case 17: // the connection ends with it, and with the next one
		r := kmsg.NewPtrSASLHandshakeRequest()
		r.Mechanism = "PLAIN"
		add(r)
	case 36:
		r := kmsg.NewPtrSASLAuthenticateRequest()
		r.SASLAuthBytes = []byte("\x00ana\x00password")
		add(r)
	case 35:
		add(kmsg.NewPtrDescribeLogDirsRequest())
		r := kmsg.NewPtrDescribeLogDirsRequest()
		for _, name := range []string{"known", "unknown"} {
			rt := kmsg.NewDescribeLogDirsRequestTopic()
			rt.Topic, rt.Partitions = name, []int32{0, 5}
			r.Topics = append(r.Topics, rt)
		}
		add(r)
	case 37:
		r := kmsg.NewPtrCreatePartitionsRequest()
		r.ValidateOnly = true
		for _, name := range []string{"known", "unknown"} {
			rt := kmsg.NewCreatePartitionsRequestTopic()
			rt.Topic, rt.Count = name, 5
			r.Topics = append(r.Topics, rt)
		}
		add(r)
	case 43:
		for _, kind := range []int8{0, 1, 2} {
			r := kmsg.NewPtrElectLeadersRequest()
			r.ElectionType = kind
			add(r)
			some := *r
			for _, name := range []string{"known", "unknown"} {
				rt := kmsg.NewElectLeadersRequestTopic()
				rt.Topic, rt.Partitions = name, []int32{0, 5, -1}
				some.Topics = append(some.Topics, rt)
			}
			add(&some)
		}
	case 29, 30, 31:
		add(aclSample(key))
	case 46:
		add(kmsg.NewPtrListPartitionReassignmentsRequest())
	case 34, 45, 48, 49, 50, 51:
		add(adminSample(key))
	case 44:
		r := kmsg.NewPtrIncrementalAlterConfigsRequest()
		for _, op := range []int8{0, 1, 2, 3, 4} {
			rr := kmsg.NewIncrementalAlterConfigsRequestResource()
			rr.ResourceType, rr.ResourceName = 2, "known"
			rc := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			rc.Name, rc.Op, rc.Value = "retention.ms", kmsg.IncrementalAlterConfigOp(op), new("1")
			rr.Configs = append(rr.Configs, rc)
			r.Resources = append(r.Resources, rr)
		}
		add(r)
	case 74:
		add(kmsg.NewPtrListConfigResourcesRequest())
	case 75:
		for _, names := range [][]string{nil, {"unknown", "known", "not legal"}} {
			r := kmsg.NewPtrDescribeTopicPartitionsRequest()
			for _, name := range names {
				rt := kmsg.NewDescribeTopicPartitionsRequestTopic()
				rt.Topic = name
				r.Topics = append(r.Topics, rt)
			}
			add(r)
			bad := *r
			bad.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "known", Partition: -1}
			add(&bad)
		}
	case 60:
		for _, kind := range []int8{1, 2, 3} {
			r := kmsg.NewPtrDescribeClusterRequest()
			r.EndpointType, r.IncludeClusterAuthorizedOperations, r.IncludeFencedBrokers = kind, true, true
			add(r)
		}
	case 24, 25, 26, 27, 28, 61, 65, 66:
		add(transactionSample(key, known))
	default:
		tb.Fatalf("no sample for API %d", key)
	}
	return out
}

// adminSample returns a request for an unsupported operation, or about users.
func adminSample(key int16) kmsg.Request {
	switch key {
	case 34:
		return moveDir("/elsewhere", "known", 0)
	case 45:
		return reassignTo("known", 0, []int32{1, 2})
	case 49:
		return quotaRequest("user=eve", "producer_byte_rate", 1000)
	case 50:
		r := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
		r.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "eve"}}
		return r
	case 51:
		r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		r.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "eve", Mechanism: 1}}
		return r
	}
	return kmsg.NewPtrDescribeClientQuotasRequest()
}

// produceOf returns a request to write one batch.
func produceOf(acks int16, topic string, index int32, b []byte) *kmsg.ProduceRequest {
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = 9, acks, 1000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic = topic
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = index, b
	rt.Partitions = append(rt.Partitions, rp)
	r.Topics = append(r.Topics, rt)
	return r
}

// fetchOf returns a request for partitions, without a session.
func fetchOf(v int16, ws ...wanted) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.MaxWaitMillis, r.MinBytes, r.MaxBytes, r.SessionEpoch = v, 500, 1, 1<<20, -1
	r.ReplicaID = -1
	for _, w := range ws {
		rt := kmsg.NewFetchRequestTopic()
		rt.Topic, rt.TopicID = w.name, w.id
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = w.index, int64(w.offset), 1<<20
		if w.maxBytes != 0 {
			rp.PartitionMaxBytes = int32(w.maxBytes)
		}
		rp.CurrentLeaderEpoch, rp.LastFetchedEpoch = -1, -1
		if w.current != 0 {
			rp.CurrentLeaderEpoch = int32(w.current)
		}
		if w.fetched != 0 {
			rp.LastFetchedEpoch = int32(w.fetched)
		}
		rt.Partitions = append(rt.Partitions, rp)
		r.Topics = append(r.Topics, rt)
	}
	return r
}
