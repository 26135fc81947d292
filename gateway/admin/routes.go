package admin

import (
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/policies"
)

// handler writes a response or returns an error, which becomes a problem response.
type handler func(w http.ResponseWriter, r *http.Request) error

// route is the single source for an operation's routing, authorization, auditing and OpenAPI entry.
type route struct {
	pattern   string // ServeMux pattern, optionally followed by ?NAME&NAME=TYPE for query parameters
	scope     access.Scope
	handle    handler
	summary   string // unique; the OpenAPI operation ID is derived from it
	request   any    // nil, a mediaType or a value of the JSON body's type, possibly in an optional
	responses responses
}

type (
	responses map[int]any        // bodies by status, in the form of route.request
	mediaType string             // a body that is not JSON
	optional  struct{ body any } // a request body that may be omitted
)

const (
	wasmModule mediaType = "application/wasm"

	topicPath     = "/v1/topics/{topic}"
	partitionPath = topicPath + "/partitions/{partition}"

	scopePublic, scopeRead, scopeData, scopeAdmin = access.ScopePublic, access.ScopeRead, access.ScopeData, access.ScopeAdmin
)

func returns(body any) responses { return responses{http.StatusOK: body} }
func noContent() responses       { return responses{http.StatusNoContent: nil} }

func (s *Server) routes() []route {
	return slices.Concat(s.probeRoutes(), s.nodeRoutes(), s.clusterRoutes(), s.topicRoutes(), s.eraseRoutes(),
		s.importRoutes(), s.restoreRoutes(), s.trashRoutes(),
		s.recordRoutes(), s.groupRoutes(), s.transactionRoutes(), s.userRoutes(), s.aclRoutes(),
		s.quotaRoutes(), s.policyRoutes(), s.dryRunRoutes(), s.consoleRoutes())
}

// probeRoutes are also served on the probes listener.
func (s *Server) probeRoutes() []route {
	health := responses{200: client.Health{}, 503: client.Health{}}
	return []route{
		{"GET /livez", scopePublic, s.livez, "Check liveness", nil, returns(client.Health{})},
		{"GET /readyz", scopePublic, s.readyz, "Check readiness", nil, health},
		{"GET /startupz", scopePublic, s.startupz, "Check startup", nil, health},
		{"GET /metrics", scopeRead, s.getMetrics, "Get metrics", nil, returns(mediaType("text/plain"))},
	}
}

func (s *Server) nodeRoutes() []route {
	return []route{
		{"GET /v1/openapi.json", scopePublic, s.getOpenAPI, "Get OpenAPI document", nil, returns(object{})},
		{"GET /v1/identity", scopePublic, s.getIdentity, "Get caller identity", nil, returns(client.Identity{})},
		{"GET /v1/cluster", scopeRead, s.getCluster, "Describe cluster", nil, returns(client.Cluster{})},
		{"GET /v1/status", scopeRead, s.getStatus, "Get status", nil, returns(client.Status{})},
		{"GET /v1/config", scopeRead, s.getConfig, "Get node settings", nil, returns(client.NodeConfig{})},
		{"GET /v1/cost", scopeRead, s.getCost, "Get bucket cost", nil, returns(client.Cost{})},
		{"GET /v1/limits", scopeRead, s.getLimits, "Get bucket limits", nil, returns(client.Limits{})},
		{"PATCH /v1/limits", scopeAdmin, s.patchLimits, "Change bucket limits", client.LimitChanges{}, returns(client.Limits{})},
		{"GET /v1/profiles/{profile}?seconds=integer", scopeAdmin, s.getProfile, "Get profile", nil, returns(profileFile)},
		{
			"POST /v1/deletion/resume", scopeAdmin, s.resumeDeletion, "Resume deletion",
			client.ResumeDeletion{},
			returns(client.ResumedTopics{}),
		},
		{
			"POST /v1/verify", scopeAdmin, s.verifyBucket, "Verify policies and trash",
			optional{client.VerifyBucket{}},
			returns(client.VerifiedBucket{}),
		},
		{"GET /v1/sweep", scopeRead, s.lastSweep, "Get last sweep", nil, returns(client.Sweep{})},
		{"POST /v1/sweep?dry_run=boolean&all=boolean", scopeAdmin, s.sweepBucket, "Sweep bucket", nil, returns(client.Sweep{})},
	}
}

func (s *Server) topicRoutes() []route {
	const (
		compact = "POST " + partitionPath + "/compact?unconfirmed=boolean"
		confirm = "POST " + partitionPath + "/compaction/confirm"
	)
	wait, background := optional{client.Wait{}}, responses{202: nil, 204: nil}
	return []route{
		{"GET /v1/topics?sizes=boolean", scopeRead, s.listTopics, "List topics", nil, returns(client.Topics{})},
		{"POST /v1/topics", scopeAdmin, s.createTopic, "Create topic", client.NewTopic{}, responses{200: client.Topic{}, 201: client.Topic{}}},
		{"GET " + topicPath, scopeRead, s.getTopic, "Describe topic", nil, returns(client.TopicDetail{})},
		{
			"DELETE " + topicPath + "?free_space=boolean", scopeAdmin, s.deleteTopic, "Delete topic", nil,
			responses{200: client.Freed{}, 204: nil},
		},
		{"GET " + topicPath + "/configs", scopeRead, s.getConfigs, "Get topic settings", nil, returns(client.Configs{})},
		{"PATCH " + topicPath + "/configs?check_only=boolean&compaction=boolean", scopeAdmin, s.patchConfigs, "Change topic settings", map[string]*string{}, responses{200: client.ConfigCheck{}, 204: nil}},
		{"POST " + topicPath + "/partitions", scopeAdmin, s.addPartitions, "Add partitions", client.PartitionCount{}, returns(client.Topic{})},
		{"POST " + topicPath + "/purge", scopeAdmin, s.purgeTopic, "Purge topic", client.Purge{}, returns(client.Purged{})},
		{"GET " + topicPath + "/switch", scopeRead, s.getSwitch, "Get switch status", nil, returns(client.SwitchStatus{})},
		{"POST " + topicPath + "/switch", scopeAdmin, s.switchTopic, "Switch topic", client.Switch{}, returns(client.SwitchStatus{})},

		{"GET " + partitionPath + "/segments", scopeRead, s.listSegments, "List segments", nil, returns(client.Segments{})},
		{"POST " + partitionPath + "/roll", scopeAdmin, s.rollPartition, "Roll active segment", wait, noContent()},
		{"POST " + partitionPath + "/copy", scopeAdmin, s.copyPartition, "Upload closed segments", wait, background},
		{"POST " + partitionPath + "/retain", scopeAdmin, s.retainPartition, "Apply retention", wait, background},
		{"POST " + partitionPath + "/trim", scopeAdmin, s.trimPartition, "Trim partition", client.Trim{}, returns(client.Trimmed{})},
		{"POST " + partitionPath + "/reopen", scopeAdmin, s.reopenPartition, "Reopen partition", optional{client.Reopen{}}, noContent()},
		{"POST " + partitionPath + "/verify", scopeAdmin, s.verifyPartition, "Verify partition", optional{client.Verify{}}, returns(client.Verified{})},
		{compact, scopeAdmin, s.compactPartition, "Compact partition", nil, returns(client.CompactionPass{})},
		{"POST " + partitionPath + "/merge", scopeAdmin, s.mergePartition, "Merge segments", nil, returns(client.Merged{})},
		{confirm, scopeAdmin, s.confirmCompaction, "Confirm compaction", nil, noContent()},
		{"GET " + partitionPath + "/compaction", scopeRead, s.getCompaction, "Get compaction status", nil, returns(client.PartitionCompaction{})},
	}
}

func (s *Server) recordRoutes() []route {
	const progress = partitionPath + "/progress?consumer&group"
	return []route{
		{"POST " + topicPath + "/produce", scopeData, s.produceToTopic, "Produce to topic", client.Polled{}, returns(client.Produced{})},
		{"POST " + partitionPath + "/produce", scopeData, s.produceToPartition, "Produce to partition", client.Polled{}, returns(client.Produced{})},
		{"POST " + partitionPath + "/poll", scopeData, s.pollPartition, "Poll records", client.Poll{}, returns(client.Polled{})},
		{"POST " + partitionPath + "/search", scopeData, s.searchPartition, "Search records", client.Search{}, returns(client.Searched{})},
		{"GET " + progress, scopeRead, s.getProgress, "Get consumer progress", nil, returns(client.Progress{})},
		{"POST " + progress, scopeData, s.setProgress, "Set consumer progress", client.NewProgress{}, noContent()},
		{"DELETE " + progress, scopeData, s.deleteProgress, "Delete consumer progress", nil, noContent()},
	}
}

func (s *Server) groupRoutes() []route {
	return []route{
		{"GET /v1/groups?lag=boolean", scopeRead, s.listGroups, "List groups", nil, returns(client.Groups{})},
		{"GET /v1/groups/{group}", scopeRead, s.getGroup, "Describe group", nil, returns(client.GroupDetail{})},
		{"DELETE /v1/groups/{group}", scopeAdmin, s.deleteGroup, "Delete group", nil, noContent()},
		{"POST /v1/groups/{group}/reset", scopeAdmin, s.resetGroup, "Reset group offsets", client.Reset{}, returns(client.ResetDone{})},
		{"DELETE /v1/groups/{group}/offsets?topic=array", scopeAdmin, s.deleteOffsets, "Delete group offsets", nil, noContent()},
	}
}

func (s *Server) userRoutes() []route {
	return []route{
		{"GET /v1/users", scopeRead, s.listUsers, "List users", nil, returns(client.Users{})},
		{"POST /v1/users", scopeAdmin, s.createUser, "Create user", client.NewUser{}, noContent()},
		{"PUT /v1/users/{user}/password", scopeAdmin, s.setPassword, "Set password", client.Password{}, noContent()},
		{"DELETE /v1/users/{user}", scopeAdmin, s.deleteUser, "Delete user", nil, noContent()},
	}
}

// policyRoutes require the admin scope wherever the caller can supply code, even for a dry run.
func (s *Server) policyRoutes() []route {
	const explainCompaction = partitionPath +
		"/compaction/explain?policy&settings&dataset&format&signature&key&offset=integer&sample=boolean" +
		"&requested=boolean"
	const matchDataSet = "POST /v1/datasets/{dataset}/match?encoding&values=boolean"
	const pushDataSet = "POST /v1/datasets/{dataset}?encoding&values=boolean"
	const explainPolicy = "GET " + partitionPath + "/policy?policy&settings&dataset"
	const explainModule = "POST " + partitionPath + "/policy?settings&signature&dataset"
	const explainRules = "POST " + partitionPath + "/rules/explain"
	const preview = "POST " + partitionPath + "/preview"
	const forecast = "POST " + partitionPath + "/forecast?at&segments=boolean"
	return []route{
		{"GET /v1/policies", scopeRead, s.listPolicies, "List policies", nil, returns(policyList{})},
		{"POST /v1/policies?signature&settings&replace=boolean", scopeAdmin, s.pushPolicy, "Push policy", wasmModule, responses{201: client.PolicyModule{}}},
		{"DELETE /v1/policies/{policy}", scopeAdmin, s.deletePolicy, "Delete policy", nil, noContent()},
		{"GET /v1/policies/journal?topic&limit=integer&replay=boolean", scopeRead, s.policyJournal, "Get policy journal", nil, returns(decisionList{})},
		{"GET /v1/datasets", scopeRead, s.listDataSets, "List data sets", nil, returns(dataSetList{})},
		{matchDataSet, scopeAdmin, s.matchDataSet, "Compare data set", keyFile, returns(dataSetMatch{})},
		{pushDataSet, scopeAdmin, s.pushDataSet, "Push data set", keyFile, responses{201: client.DataSet{}}},
		{"DELETE /v1/datasets/{dataset}", scopeAdmin, s.deleteDataSet, "Delete data set", nil, noContent()},
		{"GET " + topicPath + "/policy", scopeRead, s.getPolicy, "Get policy status", nil, returns(client.TopicPolicy{})},
		{"POST " + topicPath + "/policy/rollback", scopeAdmin, s.rollbackPolicy, "Roll back retention policy", nil, returns(client.TopicPolicy{})},
		{"POST " + topicPath + "/compaction/rollback", scopeAdmin, s.rollbackCompaction, "Roll back compaction policy", nil, returns(client.TopicPolicy{})},
		{explainPolicy, scopeRead, s.explainPolicy, "Explain retention policy", nil, returns(proposalList{})},
		{explainModule, scopeAdmin, s.explainModule, "Explain retention module", wasmModule, returns(proposalList{})},
		{"POST " + explainCompaction, scopeAdmin, s.explainCompaction, "Explain compaction", optional{wasmModule}, returns(client.CompactionPass{})},
		{preview, scopeAdmin, s.previewPolicy, "Preview policy", client.PreviewQuery{}, returns(client.PolicyPreview{})},
		{forecast, scopeAdmin, s.forecastPolicy, "Forecast policy", client.PreviewQuery{}, returns(client.PolicyPreview{})},
		{explainRules, scopeAdmin, s.explainRules, "Explain rules", client.RulesQuery{}, returns(client.CompactionPass{})},
	}
}

func (s *Server) getMetrics(w http.ResponseWriter, r *http.Request) error {
	promhttp.HandlerFor(s.o.Gatherer, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	return nil
}

func (rt route) split() (method, path, query string) {
	method, path, _ = strings.Cut(rt.pattern, " ")
	path, query, _ = strings.Cut(path, "?")
	return method, path, query
}

// operation is the route's name in the OpenAPI document and the audit log, such as DeleteTopic.
func (rt route) operation() string {
	var b strings.Builder
	for word := range strings.FieldsSeq(rt.summary) {
		b.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return b.String()
}

func (rt route) requestBody() (body any, required bool) {
	if o, ok := rt.request.(optional); ok {
		return o.body, false
	}
	return rt.request, true
}

func (rt route) bodyLimit() int64 {
	body, _ := rt.requestBody()
	if _, ok := body.(client.Polled); ok {
		return maxRecords
	}
	if _, ok := body.(client.PreviewQuery); ok {
		return maxBody + policies.MaxModule*4/3 // in base64
	}
	if body == wasmModule {
		return policies.MaxModule
	}
	if body == recordBatches {
		return client.MaxImportBytes
	}
	if body == keyFile {
		return maxKeyFile
	}
	return maxBody
}
