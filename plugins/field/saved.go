package field

// maxSavedNodes limits a Saved to about 8 MiB.
const maxSavedNodes = 1 << 17

// Saved holds the indexes of several values, so that editing one later needs no second Decode. Its zero
// value is empty.
type Saved struct {
	nodes  []node
	frames []frame
	values []savedValue
}

type savedValue struct {
	src                []byte
	json               subschemas
	payload            int
	nodes, frames      int // the first of each
	nodeEnd, framesEnd int // nodeEnd is 0 if the value was not saved
}

// Reset empties s, and makes room for a number of values.
func (s *Saved) Reset(values int) {
	s.nodes, s.frames = s.nodes[:0], s.frames[:0]
	s.values = append(s.values[:0], make([]savedValue, values)...)
}

// Save stores the index of the last decoded value in a place of s, unless s is full.
func (d *Decoder) Save(s *Saved, place int) {
	if len(s.nodes)+len(d.nodes) > maxSavedNodes || len(s.frames)+len(d.frames) > maxSavedNodes {
		return
	}
	nodes, frames := len(s.nodes), len(s.frames)
	s.nodes, s.frames = append(s.nodes, d.nodes...), append(s.frames, d.frames...)
	s.values[place] = savedValue{d.src, d.json, d.payload, nodes, frames, len(s.nodes), len(s.frames)}
}

// Restore has the effect of decoding a saved value again. It reports false if that value was not saved.
// The value can be edited until s is reset.
func (d *Decoder) Restore(s *Saved, place int) bool {
	v := &s.values[place]
	if v.nodeEnd == 0 {
		return false
	}
	d.src, d.json, d.payload, d.splices, d.appended = v.src, v.json, v.payload, d.splices[:0], ""
	d.missed, d.masked = nil, d.masked[:0]
	if d.ownNodes == nil {
		d.ownNodes = d.nodes
	}
	d.nodes = s.nodes[v.nodes:v.nodeEnd:v.nodeEnd] // edits only read them
	d.frames = append(d.frames[:0], s.frames[v.frames:v.framesEnd]...)
	return true
}
