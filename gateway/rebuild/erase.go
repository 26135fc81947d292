package rebuild

import "encoding/json"

// markErases sets the field "writing" of the unfinished erase requests, which makes their counts lower
// bounds (docs/internals/format/erase-requests.md). The bucket can have rewrites that the snapshot does not count.
func (r *run) markErases() {
	for i, d := range r.state.Documents {
		var request map[string]json.RawMessage
		if d.Kind != "erase" || json.Unmarshal(d.Body, &request) != nil || request["bounds"] == nil {
			continue
		}
		request["writing"] = json.RawMessage("true")
		if body, err := json.Marshal(request); err == nil {
			r.state.Documents[i].Body = body
		}
	}
}
