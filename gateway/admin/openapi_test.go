package admin_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
)

// operation is an operation of the served OpenAPI document.
type operation struct {
	*openapi3.Operation
	method, path string
}

func (n *securedNode) operations() map[string]operation {
	_, _, raw := n.send("public", http.MethodGet, "/v1/openapi.json", "")
	doc, err := openapi3.NewLoader().LoadFromData(raw)
	check(n.t, err)
	check(n.t, doc.Validate(n.t.Context()))
	for _, schema := range doc.Components.Schemas {
		schema.Value.AdditionalProperties.Has = new(false) // an undocumented field fails the test
	}
	names := strings.NewReplacer("{partition}", "0", "{policy}", "custom", "{file}", "main.js", "{profile}", "heap")
	out := map[string]operation{}
	for path, item := range doc.Paths.Map() {
		path = names.Replace(path)
		for method, op := range item.Operations() {
			out[op.OperationID] = operation{op, method, regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "x")}
		}
	}
	return out
}

// call sends a request and validates both the request and the response against the document.
func (n *securedNode) call(scope string, op operation, query, body string) (int, []byte) {
	n.t.Helper()
	validate := func(media *openapi3.MediaType, raw []byte) {
		var value any
		if media == nil {
			n.t.Errorf("%s: undocumented body %s", op.OperationID, raw)
		} else if media.Schema.Value.Format != "binary" {
			check(n.t, json.Unmarshal(raw, &value))
			if err := media.Schema.Value.VisitJSON(value); err != nil {
				n.t.Errorf("%s: %v", op.OperationID, err)
			}
		}
	}
	if strings.HasPrefix(body, "{") {
		validate(op.RequestBody.Value.Content.Get("application/json"), []byte(body))
	}
	for pair := range strings.SplitSeq(query, "&") {
		if name, _, _ := strings.Cut(pair, "="); name != "" && op.Parameters.GetByInAndName("query", name) == nil {
			n.t.Errorf("%s: undocumented parameter %s", op.OperationID, name)
		}
	}
	status, contentType, raw := n.send(scope, op.method, op.path+"?"+query, body)
	if content := cmp.Or(op.Responses.Status(status), op.Responses.Default()).Value.Content; len(content) > 0 || len(raw) > 0 {
		validate(content.Get(contentType), raw)
	}
	return status, raw
}

func TestDocumentedScopesAreEnforced(t *testing.T) {
	n, scopes := startSecured(t, nil), []string{"public", "read", "data", "admin"}
	for id, op := range n.operations() {
		required := slices.Index(scopes, op.Extensions["x-scope"].(string))
		for has, scope := range scopes {
			status, _ := n.call(scope, op, "", "")
			if (status == 401) != (has == 0 && required > 0) || (status == 403) != (has > 0 && has < required) || status == 405 {
				t.Errorf("%s with the %s scope: status %d", id, scope, status)
			}
		}
		denied := fmt.Sprintf(`"action":"%s".*"object":"%s","peer":"127.0.0.1:\d+","principal":"Token:data","result":"denied"`, id, op.path)
		if required == 3 && !regexp.MustCompile(denied).MatchString(n.logged()) {
			t.Errorf("the audit log lacks %s", denied)
		}
	}
}

// example is a request that must succeed. An empty ID stands for all GET operations that have no
// example of their own.
type example struct{ id, query, body string }

func examples(t *testing.T) []example {
	t.Helper()
	user, err := json.Marshal(newUser(t, "x"))
	check(t, err)
	password, err := json.Marshal(newUser(t, "x").Password)
	check(t, err)
	module, err := os.ReadFile("../../plugins/builtin/c/time-size.wasm")
	check(t, err)
	custom := strings.ReplaceAll(string(module), `"time-size"`, `"custom"   `)
	const records = `{"records": [{"key": "k", "value_base64": "/w==", "headers": [{"key": "h", "value": null}]}]}`
	const acls = `{"acls": [{"resource_type": "topic", "name": "x", "principal": "User:x", "operation": "read"}]}`
	return []example{
		{"CreateTopic", "", `{"name": "x", "configs": {"strandline.retention.policy": "time-size"}}`},
		{"ProduceToTopic", "", records},
		{"ProduceToPartition", "", records},
		{"PollRecords", "", `{"group": "x", "auto_commit": true, "strategy": "timestamp", "timestamp": "2020-01-01T00:00:00Z"}`},
		{"SearchRecords", "", `{"key": "k", "since": "2020-01-01T00:00:00Z", "oldest_first": true}`},
		{"CreateACLs", "", acls},
		{"ChangeQuota", "", `{"entity": {"user": "x"}, "limits": {"request_percentage": 0.5, "producer_byte_rate": null}}`},
		{"EraseRecords", "dry_run=true", "k"},
		{"EraseFromTopics", "dry_run=true&target=x:field=id&accept_undecodable=true", "k"},
		{"SetConsumerProgress", "consumer=c", `{"offset": 1, "history_gen": 1}`},
		{"GetConsumerProgress", "consumer=c", ""},
		{"DeleteConsumerProgress", "consumer=c", ""},
		{"ProduceToTopic", "", `{"records": [{"key": "j", "value": {"id": 1}}]}`},
		{"AddPartitions", "", `{"partitions": 2, "check_only": true}`},
		{"ListTopics", "sizes=true", ""},
		{"ListGroups", "lag=true", ""},
		{"RollActiveSegment", "", ""},
		{"UploadClosedSegments", "", `{"wait": true}`},
		{"ApplyRetention", "", `{"wait": true}`},
		{"VerifyPartition", "", ""},
		{"VerifyPoliciesAndTrash", "", ""},
		{"ReopenPartition", "", ""},
		{"TrimPartition", "", `{"to": "latest", "dry_run": true}`},
		{"PurgeTopic", "", `{"dry_run": true}`},
		{"SwitchTopic", "", `{"action": "start", "dry_run": true}`},
		{"SweepBucket", "dry_run=true", ""},
		{"ChangeBucketLimits", "", `{"read_requests_per_second": 1000}`},
		{"AbortTransaction", "", ""},
		{"CreateUser", "", string(user)},
		{"SetPassword", "", string(password)},
		{"PreviewPolicyPush", "replace=true", custom},
		{"PushPolicy", "replace=true", custom},
		{"ExplainRetentionModule", "", custom},
		{"ChangeTopicSettings", "check_only=true", `{"retention.ms": "1"}`},
		{"ChangeTopicSettings", "", `{"cleanup.policy": "compact,delete", "strandline.compaction.policy": "keep-latest"}`},
		{"ExplainCompaction", "key=k", ""},
		{"ExplainRules", "", `{"rules": "- drop: value.id == 1", "sample": true}`},
		{"PreviewPolicy", "", `{"kind": "compaction", "key_base64": "aw==", "advice": true}`},
		{"PreviewPolicy", "", `{"kind": "retention", "changes": {"retention.ms": "1"}}`},
		{"ForecastPolicy", "at=2200-01-01&segments=true", `{"kind": "retention"}`},
		{"ForecastPolicy", "at=4000000000000", `{"kind": "compaction"}`},
		{"CompactPartition", "", ""},
		{"PreviewOffsetDeletion", "topic=x/0", ""},
		{"PreviewFormatLevel", "level=4", ""},
		{},
		{"ChangeTopicSettings", "", `{"strandline.retention.policy": null, "strandline.compaction.policy": null}`},
		{"RollBackRetentionPolicy", "", ""},
		{"RollBackCompactionPolicy", "", ""},
		{"DeleteGroupOffsets", "topic=x/0", ""},
		{"ResetGroupOffsets", "", `{"topics": ["x"], "to": 0, "confirm": true}`},
		{"DeleteGroup", "", ""},
		{"DeleteACLs", "", acls},
		{"DeleteUser", "", ""},
		{"DeleteTopic", "", ""},
		{"DeletePolicy", "", ""},
	}
}

func TestResponsesMatchTheDocument(t *testing.T) {
	n, script := startSecured(t, func(c *gateway.Config) { c.Admin.Profiles = true }), examples(t)
	ops := n.operations()
	producer, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.TransactionalID("x"), kgo.AllowAutoTopicCreation())
	check(t, err)
	defer producer.Close()
	check(t, producer.BeginTransaction())
	check(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "other"}).FirstErr())
	for id, op := range ops {
		if op.method == http.MethodGet && !slices.ContainsFunc(script, func(e example) bool { return e.id == id }) {
			script = slices.Insert(script, slices.Index(script, example{}), example{id: id})
		}
	}
	for _, e := range script {
		if e.id == "" {
			continue
		}
		if status, body := n.call("admin", ops[e.id], e.query, e.body); status >= 300 {
			t.Errorf("%s: status %d: %s", e.id, status, body)
		}
	}
	for text, want := range map[string]bool{
		`"principal":"Token:ana","request":"{\"name\":\"x\"}","result":"ok"`: true,

		`\"strandline.retention.policy\":null`: true, "stored_key": false, tokenPrefix: false, "value_base64": false,
	} {
		if strings.Contains(n.logged(), text) != want {
			t.Errorf("audit log contains %s: want %v", text, want)
		}
	}
}
