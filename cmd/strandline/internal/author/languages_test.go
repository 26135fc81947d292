package author

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/plugins/sdk"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

func openHost(t testing.TB) Host {
	t.Helper()
	return loggingHost(t, io.Discard)
}

func loggingHost(t testing.TB, log io.Writer) Host {
	t.Helper()
	h, err := wasm.Open(t.Context(), wasm.Config{Dir: t.TempDir(), Compiler: wasm.InProcess{}, Log: hclog.New(&hclog.LoggerOptions{Output: log})})
	if err != nil {
		t.Fatal(err)
	}
	node := gateway.DefaultConfig()
	grant, err := node.Policies.Grant()
	if err != nil {
		t.Fatal(err)
	}
	return Host{Host: h, Grant: grant}
}

// create creates a project and optionally replaces its source.
func create(t testing.TB, language, name, source string) Project {
	t.Helper()
	p, err := Create(language, plugins.Retention, filepath.Join(t.TempDir(), name))
	if err != nil {
		t.Fatal(err)
	}
	if source != "" {
		text, err := os.ReadFile(filepath.Join(source, p.Language.Source))
		if err == nil {
			err = os.WriteFile(filepath.Join(p.Dir, p.Language.Source), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func build(t testing.TB, p Project) []byte {
	t.Helper()
	module, err := p.Build(t.Context())
	if missing, ok := errors.AsType[MissingTool](err); ok {
		testenv.Missing(t, missing.Name, missing.Install)
	}
	if err != nil {
		t.Fatal(err)
	}
	return module
}

// run starts a module and calls f with it.
func run(t testing.TB, h Host, module []byte, settings string, f func(r *wasm.Run)) {
	t.Helper()
	p, err := h.Load(t.Context(), wasm.Source{Module: module, Config: []byte(settings), Grant: h.Grant})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	r, err := p.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	f(r)
}

// TestNewProjects checks that a new project builds, passes its cases, and decides like the built-in
// policy that it is modeled on.
func TestNewProjects(t *testing.T) {
	h := openHost(t)
	for _, l := range sdk.Languages() {
		t.Run(l.Name, func(t *testing.T) {
			p := create(t, l.Name, "keep", "")
			module := build(t, p)
			if again := build(t, create(t, l.Name, "keep", "")); !bytes.Equal(again, module) {
				t.Error("the same source in another directory is another module, and needs another signature")
			}
			if found, err := wasm.Inspect(module); err != nil || found.Manifest.ABIMinor != 1 {
				t.Errorf("the policy cannot see the size of its topic: %+v, %v", found.Manifest, err)
			}
			cases, err := ReadCases(filepath.Join(p.Dir, sdk.Cases), nil)
			if err != nil || len(cases) < 6 {
				t.Fatalf("%d cases, %v", len(cases), err)
			}
			cases = append(cases, documented(t)...)
			for _, c := range cases {
				if err := Check(t.Context(), h, module, c); err != nil {
					t.Errorf("%s: %v", c.Name, err)
				}
			}
			rejectsSettings(t, h, module)
			for _, settings := range []string{``, `{"drop_local_ms":500000,"expire_ms":900000}`, `{"drop_local_ms":0,"expire_ms":-1}`, `{"drop_local_ms":0,"expire_ms":0}`} {
				reference, err := builtin.New("tiered-age", []byte(settings))
				if err != nil {
					t.Fatal(err)
				}
				run(t, h, module, settings, func(r *wasm.Run) {
					random := rand.New(rand.NewPCG(1, 2))
					for i := range 200 {
						compare(t, r, reference, p.Manifest, randomPass(random, i%20))
					}
				})
			}
		})
	}
}

// rejectsSettings checks that a policy rejects unknown and mistyped settings and names them. The
// policy's own validation runs only if all values are numbers.
func rejectsSettings(t *testing.T, h Host, module []byte) {
	t.Helper()
	for settings, wantText := range map[string]string{
		`{"days":1}`: "days", `{"expire":1}`: "expire", `{"days":1,"drop_local_ms":0,"expire_ms":1}`: "days",
		`{"expire_ms":"1"}`: "expire_ms", `{"expire_ms":1.5}`: "expire_ms", `{"expire_ms":true}`: "expire_ms", `{"expire_ms":99999999999999999999}`: "expire_ms",
		`{"drop_local_ms":"1s","expire_ms":5}`: "drop_local_ms",
		`{"expire_ms":[1]}`:                    "", `{"expire_ms":{"ms":1}}`: "", `{"expire_ms":"\""}`: "",
		`{"drop_local_ms":-1}`: "must not be negative or exceed", `{"drop_local_ms":2,"expire_ms":1}`: "must not be negative or exceed",
	} {
		p, err := h.Load(t.Context(), wasm.Source{Module: module, Config: []byte(settings), Grant: h.Grant})
		if err == nil {
			p.Close()
		}
		_, why, _ := strings.Cut(fmt.Sprint(err), "rejected its settings: ")
		if plugins.ClassOf(err) != plugins.Config || why == "" || !strings.Contains(why, wantText) || strings.Contains(why, "must not be negative") != strings.HasPrefix(wantText, "must not be negative") {
			t.Errorf("%s: %v, want %q", settings, err, wantText)
		}
	}
}

// documented returns the cases of the guide.
func documented(t *testing.T) []Case {
	t.Helper()
	guide, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs", "guide", "writing-a-policy.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(guide), "```yaml\n")
	text, _, _ = strings.Cut(text, "```")
	cases, err := parseCases([]byte(text), "guide")
	if err != nil || len(cases) != 1 {
		t.Fatalf("%d cases, %v", len(cases), err)
	}
	return cases
}

// compare checks that a module returns the same decisions and reasons as a built-in policy, except
// for the built-in policy's upload proposals.
func compare(t *testing.T, r *wasm.Run, reference builtin.Policy, man plugins.Manifest, pass *plugins.Pass) {
	t.Helper()
	got, err := r.Retain(pass)
	if err != nil {
		t.Fatal(err)
	}
	want, _ := reference.Retain(pass)
	for i := range want {
		if want[i].Action == plugins.Offload {
			want[i] = plugins.Decision{}
		}
		if got[i].Action != want[i].Action || got[i].Tier != want[i].Tier || man.Reasons[got[i].Reason] != reference.Manifest.Reasons[want[i].Reason] && want[i].Action != plugins.Keep {
			t.Fatalf("segment %d of %+v: %+v, want %+v", i, pass, got[i], want[i])
		}
	}
}

func randomPass(r *rand.Rand, segments int) *plugins.Pass {
	p := &plugins.Pass{Topic: "t", Now: now, Protected: plugins.Unprotected}
	for i := range segments {
		s := plugins.Segment{Base: tiers.Offset(i), End: tiers.Offset(i + 1), Size: 1, MaxTimestamp: now - r.Int64N(1_000_000), Flags: plugins.SegmentFlags(r.Uint32N(128))}
		switch r.IntN(10) {
		case 0:
			s.MaxTimestamp = -1
		case 1:
			s.MaxTimestamp = now + 1
		}
		p.Segments = append(p.Segments, s)
	}
	return p
}

// vector is an example of plugins/abi/vectors.
type vector struct {
	Name   string
	Pass   *plugins.Pass
	Batch  *plugins.Batch
	Show   abi.Show
	Input  string
	Output string
}

func vectors(t *testing.T) []vector {
	t.Helper()
	var all []vector
	for _, name := range []string{"retention.json", "compaction.json"} {
		raw, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "plugins", "abi", "vectors", name))
		if err != nil {
			t.Fatal(err)
		}
		var some []vector
		if err := json.Unmarshal(raw, &some); err != nil {
			t.Fatal(err)
		}
		all = append(all, some...)
	}
	return all
}

// TestVectors replays the ABI examples in each language. The policy reads every field through the
// SDK and returns a checksum. A failure must reach its author with its cause.
func TestVectors(t *testing.T) {
	var log bytes.Buffer
	h := loggingHost(t, &log)
	for _, l := range sdk.Languages() {
		t.Run(l.Name, func(t *testing.T) {
			p := create(t, l.Name, "reader", filepath.Join("testdata", "reader"))
			p.Manifest.Kinds = []plugins.Kind{plugins.Retention, plugins.Compaction}
			p.Manifest.Reasons = reasons()
			p.Manifest.Capabilities = []plugins.Capability{plugins.MayDropLatest}
			module := build(t, p)
			for _, salt := range []reader{{}, {-9, "a,b}<&>", true, []int64{3, -4}, []string{"", "\"\\,]:\n\x00\u2028é😀", "z"}}} {
				settings, _ := json.Marshal(salt)
				run(t, h, module, string(settings), func(r *wasm.Run) {
					for _, v := range vectors(t) {
						replay(t, r, salt, v)
					}
				})
			}
			log.Reset()
			run(t, h, module, "", func(r *wasm.Run) { rejectsMalformedInput(t, r) })
			if !strings.Contains(log.String(), "values are empty, because policy.json lacks needs.value_prefix") {
				t.Errorf("it read values that it cannot see, and logged only %s", &log)
			}
			rejectsWrongTypes(t, h, module)
			readsStorage(t, h, module, p.Manifest)
			log.Reset()
			_, err := h.Load(t.Context(), wasm.Source{Module: module, Config: []byte(`{"salt":13}`), Grant: h.Grant})
			if class := plugins.ClassOf(err); class != plugins.Trap && class != plugins.Status || !strings.Contains(err.Error()+log.String(), "broken on purpose") {
				t.Errorf("its last words are lost: %v, %s", err, &log)
			}
		})
	}
}

// rejectsMalformedInput changes one number of the input at a time. The SDK must neither read out of
// bounds nor return decisions.
func rejectsMalformedInput(t *testing.T, r *wasm.Run) {
	t.Helper()
	const topic, record = 16, 96
	var pass, batch []byte
	for _, v := range vectors(t) {
		facts, err := hex.DecodeString(v.Input)
		switch {
		case err != nil:
			t.Fatal(err)
		case v.Pass != nil && len(v.Pass.Segments) > 1:
			pass = facts
		case v.Batch != nil && len(v.Batch.Records) > 1 && v.Show.Headers && v.Show.ValuePrefix > 0 && len(v.Batch.Records[0].Headers) > 0 && len(v.Batch.Records[0].Value) > 0:
			batch = facts
		}
	}
	if pass == nil || batch == nil {
		t.Fatal("no example has all that there is to lie about")
	}
	size := func(b []byte) uint32 { return uint32(len(b)) }
	headers := int(le.Uint32(batch[record+32:]))
	key := int(le.Uint16(batch[headers:]))
	for name, lie := range map[string]struct {
		kind  plugins.Kind
		facts []byte
		at    int
		value uint32
	}{
		"a pass is longer":              {plugins.Retention, pass, 24, size(pass) + 1},
		"it has more segments":          {plugins.Retention, pass, 8, 1 << 30},
		"they are shorter":              {plugins.Retention, pass, 4, 56<<16 | 128},
		"they are at any address":       {plugins.Retention, pass, 4, 68<<16 | 128},
		"so is the first one":           {plugins.Retention, pass, 12, 132},
		"its topic is behind it":        {plugins.Retention, pass, topic, size(pass)},
		"its topic is endless":          {plugins.Retention, pass, topic + 4, 1<<32 - 1},
		"a batch is longer":             {plugins.Compaction, batch, 20, size(batch) + 1},
		"it has more records":           {plugins.Compaction, batch, 8, 1 << 30},
		"its topic lies behind it":      {plugins.Compaction, batch, 88, size(batch)},
		"a key is behind it":            {plugins.Compaction, batch, record + 16, size(batch) + 1},
		"a key is endless":              {plugins.Compaction, batch, record + 20, 1<<32 - 1},
		"a value is behind it":          {plugins.Compaction, batch, record + 24, size(batch)},
		"headers are behind it":         {plugins.Compaction, batch, record + 32, size(batch)},
		"headers are endless":           {plugins.Compaction, batch, record + 36, 1<<32 - 1},
		"a header's key is longer":      {plugins.Compaction, batch, headers, 1<<16 - 1},
		"the value of one is":           {plugins.Compaction, batch, headers + 2 + key, 1 << 16},
		"it goes once round the memory": {plugins.Compaction, batch, headers + 2 + key, 1<<32 - 1},
	} {
		facts := bytes.Clone(lie.facts)
		le.PutUint32(facts[lie.at:], lie.value)
		if lie.at == 4 || lie.at == 12 {
			le.PutUint32(facts[8:], 1) // the buffer fits one
		}
		capacity := abi.DecisionsSize(int(le.Uint32(facts[8:]) % 1000))
		if lie.kind == plugins.Compaction {
			capacity = abi.VerdictsSize(int(le.Uint32(facts[8:])%1000), true)
		}
		if output, err := r.Put(lie.kind, facts, capacity); err == nil {
			t.Errorf("%s: % x", name, output)
		}
	}
}

func replay(t *testing.T, r *wasm.Run, salt reader, v vector) {
	t.Helper()
	facts, err := hex.DecodeString(v.Input)
	if err != nil {
		t.Fatal(err)
	}
	var kind plugins.Kind
	var want []byte
	if v.Pass != nil {
		kind, want = plugins.Retention, salt.retain(v.Pass)
	} else {
		kind, want = plugins.Compaction, salt.compact(v.Batch, v.Show)
	}
	if got, err := r.Put(kind, facts, len(v.Output)/2); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s:\n% x, %v, want\n% x", v.Name, got, err, want)
	}
}

// reasons returns the maximum number of reasons, because the self-test validates reason indexes.
func reasons() []string {
	out := make([]string, plugins.MaxReasons)
	for i := range out {
		out[i] = fmt.Sprint("reason ", i)
	}
	return out
}

// reader is the Go equivalent of testdata/reader: its settings and its output.
type reader struct {
	Salt    int64    `json:"salt"`
	Word    string   `json:"word"`
	Flag    bool     `json:"flag"`
	Numbers []int64  `json:"numbers,omitempty"`
	Words   []string `json:"words,omitempty"`
}

type checksum uint64

func (s *checksum) mix(vs ...any) {
	for _, v := range vs {
		switch v := reflect.ValueOf(v); {
		case v.Kind() == reflect.String:
			s.mix([]byte(v.String()))
		case v.Kind() == reflect.Slice:
			for _, c := range v.Bytes() {
				s.mix(int64(c))
			}
		case v.CanInt():
			*s = (*s ^ checksum(v.Int())) * 1099511628211
		default:
			*s = (*s ^ checksum(v.Uint())) * 1099511628211
		}
	}
}

func (s *checksum) fold() uint32 { return uint32(*s ^ *s>>32) }

func (r reader) begin() checksum {
	s := checksum(14695981039346656037)
	s.mix(r.Salt, r.Word)
	if r.Flag {
		s.mix(1)
	}
	for _, n := range r.Numbers {
		s.mix(n)
	}
	for _, w := range r.Words {
		s.mix(w, 0)
	}
	return s
}

func (r reader) retain(p *plugins.Pass) []byte {
	s := r.begin()
	s.mix(p.Flags, p.Now, p.LogStart, p.LocalLogStart, p.HighWatermark, p.LastStable, p.RemoteEnd, p.Protected)
	s.mix(p.Partition, p.LeaderEpoch, p.TotalBytes, p.LocalBytes, p.RetentionMs, p.RetentionBytes, p.Topic)
	storage := or(p.Storage, plugins.Storage{TopicBytes: -1, FreeDiskBytes: -1})
	s.mix(storage.TopicBytes, storage.FreeDiskBytes)
	out := le.AppendUint64(le.AppendUint32([]byte("TLD1"), uint32(len(p.Segments))), 0)
	for _, x := range p.Segments {
		s.mix(x.Base, x.End, x.Size, x.MaxTimestamp, x.FirstTimestamp, x.FirstEpoch, x.LastEpoch, x.Flags, x.Tier, x.Records)
		out = le.AppendUint32(le.AppendUint16(append(out, byte(plugins.PinLocal), byte(plugins.Remote)), uint16(s%256)), s.fold())
	}
	return out
}

func (r reader) compact(b *plugins.Batch, show abi.Show) []byte {
	s := r.begin()
	s.mix(b.Flags, show.ValuePrefix, b.Now, b.BaseOffset, b.CleanBefore, b.TombstoneHorizon, b.LogStart, b.Seed, b.Partition, b.Seq, b.Topic)
	out := le.AppendUint64(le.AppendUint32([]byte("TLV1"), uint32(len(b.Records))), 0)
	var why []byte
	head := s
	for _, x := range b.Records {
		s = head
		value := x.Value[:min(len(x.Value), int(show.ValuePrefix))]
		attributes, hash := 0, uint64(0)
		for bit, set := range map[int]bool{1: x.Value == nil, 2: x.Key == nil, 8: x.InTxn, 16: x.Superseded, 32: len(value) < len(x.Value)} {
			if set {
				attributes |= bit
			}
		}
		if x.Key != nil {
			hash = xxhash.Sum64(x.Key)
		}
		s.mix(uint32(x.Offset-b.BaseOffset), attributes, x.Timestamp, len(x.Value), hash, x.Key, value)
		for _, h := range x.Headers {
			if show.Headers {
				s.mix(h.Key, h.Value)
			}
		}
		drop := s.fold() % 2
		out, why = append(out, byte(drop)), le.AppendUint16(why, uint16(drop*(s.fold()>>24)))
	}
	if b.Flags&plugins.BatchExplain == 0 {
		return out
	}
	if len(b.Records)%2 == 1 {
		out = append(out, 0)
	}
	return append(out, why...)
}

var le = binary.LittleEndian
