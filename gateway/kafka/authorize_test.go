package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/testenv/bubble"
)

// rule is an ACL for anonymous clients.
func rule(effect access.Permission, p permission, name string) access.ACL {
	if p.resource == access.Cluster {
		name = access.ClusterName
	}
	return access.ACL{
		Resource: p.resource, Type: access.Literal, Name: name, Principal: access.Anonymous, Host: "*",
		Operation: p.op, Permission: effect,
	}
}

func rules(effect access.Permission, ps ...permission) (out []access.ACL) {
	for _, p := range ps {
		out = append(out, rule(effect, p, "*"))
	}
	return out
}

func allowAll() []access.ACL {
	return rules(access.Allow, onTopic(access.All), onGroup(access.All), onCluster(access.All), onTransaction(access.All))
}

// enforce enables ACLs and returns the audit log.
func (r *rig) enforce(acls ...access.ACL) *strings.Builder {
	r.t.Helper()
	audit := &strings.Builder{}
	a, err := access.Open(r.t.Context(), access.Options{
		ACLs: true, Documents: control.DocumentWriter{Store: r.node.store.(control.DocumentStore), Session: r.node.session},
		Log: hclog.New(&hclog.LoggerOptions{Output: audit}),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.srv.authorizer = a
	r.addACLs(acls...)
	return audit
}

func (r *rig) addACLs(acls ...access.ACL) {
	r.t.Helper()
	if err := r.srv.authorizer.CreateACLs(r.t.Context(), acls...); err != nil {
		r.t.Fatal(err)
	}
}

func aclSample(key int16) kmsg.Request {
	switch key {
	case 29:
		return &kmsg.DescribeACLsRequest{Version: 3, ResourceType: 1, ResourcePatternType: 1, Principal: new("User:bob"), Operation: 1, PermissionType: 1}
	case 30:
		return &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{
			{ResourceType: 2, ResourceName: "known", ResourcePatternType: 4, Principal: "User:bob", Host: "*", Operation: 5, PermissionType: 3}, {},
		}}
	}
	return &kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{
		{ResourceType: 1, ResourcePatternType: 1, Principal: new("User:bob"), Operation: 1, PermissionType: 1}, {},
	}}
}

// errorCodes returns all error codes of a response in order.
func errorCodes(v any) (out []int16) {
	var walk func(v reflect.Value)
	walk = func(v reflect.Value) {
		if v = reflect.Indirect(v); v.Kind() == reflect.Slice {
			for i := range v.Len() {
				walk(v.Index(i))
			}
		} else if v.Kind() == reflect.Struct {
			for field, value := range v.Fields() {
				if field.Name == "ErrorCode" {
					out = append(out, int16(value.Int()))
				}
				walk(value)
			}
		}
	}
	walk(reflect.ValueOf(v))
	return out
}

// requiredByKafka lists what Apache Kafka requires for each API, with the main permission first.
func requiredByKafka() map[int16][]permission {
	out := map[int16][]permission{}
	set := func(keys []int16, ps ...permission) {
		for _, key := range keys {
			out[key] = ps
		}
	}
	set([]int16{17, 18, 36, 60}, exempt())
	set([]int16{0}, onTopic(access.Write))
	set([]int16{1}, onTopic(access.Read))
	set([]int16{2, 3, 23, 75}, onTopic(access.Describe))
	set([]int16{74}, onCluster(access.DescribeConfigs))
	set([]int16{8}, onGroup(access.Read), onTopic(access.Read))
	set([]int16{9, 69}, onGroup(access.Describe), onTopic(access.Describe))
	set([]int16{10, 15, 16}, onGroup(access.Describe))
	set([]int16{11, 12, 13, 14}, onGroup(access.Read))
	set([]int16{19}, onTopic(access.Create))
	set([]int16{20, 21}, onTopic(access.Delete))
	set([]int16{22}, onCluster(access.IdempotentWrite))
	set([]int16{24}, onTransaction(access.Write), onTopic(access.Write))
	set([]int16{25}, onTransaction(access.Write), onGroup(access.Read))
	set([]int16{26}, onTransaction(access.Write))
	set([]int16{27}, onCluster(access.Alter))
	set([]int16{28}, onTransaction(access.Write), onGroup(access.Read), onTopic(access.Read))
	set([]int16{61}, onTopic(access.Read))
	set([]int16{65, 66}, onTransaction(access.Describe))
	set([]int16{29, 35, 46, 50}, onCluster(access.Describe))
	set([]int16{30, 31, 34, 43, 45, 51}, onCluster(access.Alter))
	set([]int16{32}, onTopic(access.DescribeConfigs), onCluster(access.DescribeConfigs))
	set([]int16{33}, onTopic(access.AlterConfigs), onCluster(access.AlterConfigs))
	set([]int16{37}, onTopic(access.Alter))
	set([]int16{42}, onGroup(access.Delete))
	set([]int16{44}, onTopic(access.AlterConfigs))
	set([]int16{47}, onGroup(access.Delete), onTopic(access.Read))
	set([]int16{48}, onCluster(access.DescribeConfigs))
	set([]int16{49}, onCluster(access.AlterConfigs))
	set([]int16{68}, onGroup(access.Read), onTopic(access.Describe))
	return out
}

// outcome is the result of sending an API's sample requests.
type outcome struct {
	codes   []int16
	size    int // of all responses
	changed bool
	audit   string
}

func sendSamples(t *testing.T, key, version int16, acls []access.ACL) (o outcome) {
	t.Helper()
	r := newRig(t, Limits{})
	r.node.autoOff = true
	if key != 10 && key != 22 { // their samples would mix two permissions
		r.srv.transactions = willingCoordinator{}
	}
	topic := r.node.create(t, "known", 1)
	log := r.node.log(t, "known", 0)
	log.fill(t, 2, 10)
	r.live()
	audit := r.enforce(acls...)
	state := func() string {
		st, err := r.node.store.Dump(t.Context())
		return fmt.Sprint(st.Offsets, len(st.Groups), st.Documents, err, r.node.Topics(), r.node.altered, r.node.producer, log.View().Watermarks)
	}
	before, c := state(), r.pipe()
	for _, req := range samples(t, key, version, topic.ID) {
		switch req := req.(type) {
		case *kmsg.CreatePartitionsRequest:
			req.ValidateOnly = false
		case *kmsg.DeleteTopicsRequest:
			req.TopicNames, req.Topics = []string{"known"}, []kmsg.DeleteTopicsRequestTopic{{TopicID: topic.ID}}
		}
		resp := c.do(req)
		o.codes, o.size = append(o.codes, errorCodes(resp)...), o.size+len(resp.AppendTo(nil))
	}
	o.changed = state() != before
	_ = c.nc.Close()
	r.stop()
	o.audit = audit.String()
	return o
}

// Every API must declare Kafka's permission, which must be sufficient and necessary in every version.
func TestEveryAPIEnforcesItsPermission(t *testing.T) {
	denials := map[access.ResourceType]int16{access.Topic: 29, access.Group: 30, access.Cluster: 31, access.TransactionalID: 53}
	for _, a := range apis() {
		required := requiredByKafka()[a.key]
		if len(required) == 0 || a.needs != required[0] {
			t.Fatalf("%s declares %+v; Kafka requires %+v", apiName(a.key), a.needs, required)
		}
		for v := a.min; v <= a.max && !a.needs.exempt; v++ {
			t.Run(fmt.Sprintf("%s/v%d", apiName(a.key), v), func(t *testing.T) {
				full := sendSamples(t, a.key, v, allowAll())
				if got := sendSamples(t, a.key, v, rules(access.Allow, required...)); !slices.Equal(got.codes, full.codes) {
					t.Errorf("codes with the required permissions: %v, with all permissions: %v", got.codes, full.codes)
				}
				if sendSamples(t, a.key, v, nil).changed {
					t.Error("a client without permissions changed something")
				}
				for _, p := range required {
					others := rules(access.Allow, append(required, permission{op: access.All, resource: p.resource})...)
					got := sendSamples(t, a.key, v, append(others, rule(access.Deny, p, "*")))
					switch {
					case a.key == keyProduce && v < 3: // rejected for every client
					case a.key == 16, a.key == 66, a.key == 35 && v < 3: // filtered without an error
						if got.size >= full.size {
							t.Errorf("nothing is hidden without %+v", p)
						}
					case !slices.Contains(got.codes, denials[p.resource]):
						t.Errorf("codes without %+v: %v", p, got.codes)
					}
				}
				administrative := slices.Contains([]access.Operation{access.Create, access.Delete, access.Alter, access.AlterConfigs}, a.needs.op)
				if strings.Contains(full.audit, "principal=User:ANONYMOUS peer=pipe action="+apiName(a.key)+" object=") != administrative {
					t.Errorf("administrative: %v, audit log: %q", administrative, full.audit)
				}
			})
		}
	}
}

func expectCodes(t *testing.T, resp kmsg.Response, want ...int16) {
	t.Helper()
	if got := errorCodes(resp); !slices.Equal(got, want) {
		t.Fatalf("%s: codes %v, want %v", apiName(resp.Key()), got, want)
	}
}

func TestProducerNeedsItsTransactionalID(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.node.create(t, "known", 1)
	r.srv.transactions = willingCoordinator{}
	r.enforce(rule(access.Allow, onTopic(access.Write), "known"), rule(access.Allow, onTransaction(access.Write), "mine"))
	for id, want := range map[string]int16{"mine": 0, "other": 53} {
		produce := produceOf(-1, "known", 0, makeBatch(t, 1, 1))
		produce.TransactionID = &id
		expectCodes(t, r.pipe().do(produce), want)
		expectCodes(t, r.pipe().do(&kmsg.InitProducerIDRequest{TransactionalID: &id}), want)
		expectCodes(t, r.pipe().do(&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: id}), want)
	}
}

func TestACLAPIs(t *testing.T) {
	off := newRig(t, Limits{})
	defer off.stop()
	expectCodes(t, off.pipe().do(aclSample(29)), 54)
	expectCodes(t, off.pipe().do(aclSample(30)), 54, 54)
	expectCodes(t, off.pipe().do(aclSample(31)), 54, 54)

	r := newRig(t, Limits{})
	defer r.stop()
	r.enforce(allowAll()...)
	c := r.pipe()
	for range 2 {
		expectCodes(t, c.do(aclSample(30)), 0, 42)
	}
	want := []kmsg.DescribeACLsResponseResource{{
		ResourceType: 2, ResourceName: "known", ResourcePatternType: 4,
		ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: "User:bob", Host: "*", Operation: 5, PermissionType: 3}},
	}}
	if got := roundTrip[*kmsg.DescribeACLsResponse](c, aclSample(29)).Resources; !reflect.DeepEqual(got, want) {
		t.Errorf("described %+v", got)
	}
	expectCodes(t, c.do(aclSample(31)), 0, 0, 42) // the filter, its match, the invalid filter
	expectCodes(t, c.do(aclSample(31)), 0, 42)
}

func TestUnauthorizedTopicsStayHidden(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	known, secret := r.node.create(t, "known", 1), r.node.create(t, "secret", 1)
	r.enforce(allowAll()...)
	c := r.pipe()
	expectCodes(t, c.do(&kmsg.OffsetCommitRequest{Group: "g", Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "secret", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Metadata: new("private")}}},
	}}), 0)
	r.addACLs(rule(access.Deny, onTopic(access.All), "secret"), rule(access.Deny, onCluster(access.All), ""))
	join := heartbeatRequest("by-pattern", "m", 0)
	join.Version, join.SubscribedTopicNames, join.SubscribedTopicRegex = 1, nil, new(".*")
	for i, test := range []struct {
		req           kmsg.Request
		shown, hidden string
	}{
		{&kmsg.MetadataRequest{Version: 12}, "known", "secret"},
		{&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: secret.ID}}}, "", "secret"},
		{&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 1}, "known", "secret"},
		{&kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: secret.ID}}}, "", "secret"},
		{&kmsg.OffsetFetchRequest{Version: 7, Group: "g"}, "", "secret"},
		{&kmsg.OffsetFetchRequest{Version: 7, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "secret", Partitions: []int32{0}}}}, "secret", "private"},
	} {
		if got := string(c.do(test.req).AppendTo(nil)); !strings.Contains(got, test.shown) || strings.Contains(got, test.hidden) {
			t.Errorf("request %d: response %q", i, got)
		}
	}
	if got := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, join).Assignment; got == nil || len(got.Topics) != 1 || got.Topics[0].TopicID != known.ID {
		t.Errorf("assignment for a pattern: %+v", got)
	}
}

func TestProducerPermissions(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.enforce(rule(access.Allow, onTopic(access.Write), "new"))
	c := r.pipe()
	expectCodes(t, c.do(kmsg.NewPtrInitProducerIDRequest()), 0)
	req := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("new")}}, IncludeTopicAuthorizedOperations: true}
	expectCodes(t, c.do(req), 3, 0)
	req.AllowAutoTopicCreation = true
	expectCodes(t, c.do(req), 29, 0)
	r.addACLs(rule(access.Allow, onCluster(access.Create), ""))
	if got := roundTrip[*kmsg.MetadataResponse](c, req).Topics[0]; got.ErrorCode != 0 || got.AuthorizedOperations != 1<<access.Write|1<<access.Describe {
		t.Errorf("auto-created topic: %+v", got)
	}
	create := &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "other", NumPartitions: 1, ReplicationFactor: 1}}}
	if got := roundTrip[*kmsg.CreateTopicsResponse](c, create).Topics[0]; got.ErrorCode != 0 || got.ConfigErrorCode != 29 || len(got.Configs) > 0 {
		t.Errorf("topic created without DescribeConfigs: %+v", got)
	}
}

func TestRevocationReachesWaitingFetchesAndSessions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		topic := r.node.create(t, "known", 1)
		r.enforce(allowAll()...)
		c, req := r.pipe(), fetchOf(13, wanted{id: topic.ID})
		req.SessionEpoch = 0
		corr := c.send(req)
		synctest.Wait()
		r.addACLs(rule(access.Deny, onTopic(access.Read), "known"))
		r.node.log(t, "known", 0).fill(t, 1, 10)
		resp := c.receive(req, corr).(*kmsg.FetchResponse)
		expectCodes(t, resp, 0, 29)
		if len(resp.Topics[0].Partitions[0].RecordBatches) > 0 {
			t.Error("the response contains records")
		}
		req.SessionID, req.SessionEpoch, req.Topics = resp.SessionID, 1, nil
		expectCodes(t, c.do(req), 0, 29)
	})
}

func TestPrincipals(t *testing.T) {
	ca, file := newAuthority(t), filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	cert := []tls.Certificate{ca.sign(&x509.Certificate{Subject: pkix.Name{CommonName: "billing", Organization: []string{"Example"}}})}
	for principal, shown := range map[string][]tls.Certificate{access.Anonymous: nil, "User:CN=billing,O=Example": cert, "User:ana": cert} {
		r, _ := newSecured(t, ca, func(c *Certificate) { c.ClientCAFile = file })
		acl := rule(access.Allow, onCluster(access.Describe), "")
		acl.Principal, acl.Host = principal, "127.0.0.1"
		r.enforce(acl)
		if principal == "User:ana" {
			r.at.Mechanisms = append(r.at.Mechanisms, "PLAIN")
			r.user("ana")
		}
		c := &client{t: t, nc: tls.Client(r.tcp().nc, &tls.Config{RootCAs: ca.pool, ServerName: "localhost", Certificates: shown})}
		if principal == "User:ana" {
			c.plain("ana")
		}
		expectCodes(t, c.do(aclSample(29)), 0)
		_ = c.nc.Close()
		r.stop()
	}
}

func TestAuditLimitsOnlyRejections(t *testing.T) {
	r := newRig(t, Limits{})
	r.node.create(t, "known", 1)
	audit := r.enforce(rule(access.Allow, onTopic(access.Delete), "known"))
	r.pipe().do(&kmsg.DeleteTopicsRequest{TopicNames: append(slices.Repeat([]string{"other"}, 100), "known")})
	r.stop()
	if got := audit.String(); strings.Count(got, "TOPIC_AUTHORIZATION_FAILED") != maxAuditedRejections || !strings.Contains(got, "object=topic:known result=ok") {
		t.Errorf("audit log: %s", got)
	}
}

func TestSubnetACLNeedsItsFormatLevel(t *testing.T) {
	r := newRig(t, Limits{})
	defer r.stop()
	r.enforce(allowAll()...)
	c := r.pipe()
	defer c.nc.Close()
	req := aclSample(30).(*kmsg.CreateACLsRequest)
	req.Creations[1] = req.Creations[0]
	req.Creations[1].Host = "10.0.0.0/8"
	got := roundTrip[*kmsg.CreateACLsResponse](c, req).Results
	if got[0].ErrorCode != codeNone || got[1].ErrorCode == codeNone {
		t.Errorf("while the level is held back: %+v", got)
	}
}
