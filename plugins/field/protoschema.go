package field

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func compileProtobuf(file File, references []File) (*Schema, error) {
	l := protoLinker{references: references, begun: map[string]bool{}}
	linked, err := l.link(file)
	if err != nil {
		return nil, fmt.Errorf("parse the Protobuf schema: %w", err)
	}
	roots := protoRecords{}.declared(linked.Messages())
	if len(roots) == 0 {
		return nil, errors.New("the Protobuf schema has no message")
	}
	return &Schema{format: Protobuf, roots: roots}, nil
}

// protoLinker resolves the imports of a file.
type protoLinker struct {
	references []File
	files      protoregistry.Files
	begun      map[string]bool // by import path
}

func (l *protoLinker) link(file File) (protoreflect.FileDescriptor, error) {
	parsed, err := parseProtobuf(file)
	if err != nil {
		return nil, err
	}
	var how protodesc.FileOptions
	for _, path := range parsed.GetDependency() {
		if err := l.load(path); err != nil {
			return nil, err
		}
		if _, err := l.files.FindFileByPath(path); err == nil {
			continue
		}
		// Serializers do not register the files that come with Confluent's registry.
		if !strings.HasPrefix(path, "google/") && !strings.HasPrefix(path, "confluent/") {
			return nil, fmt.Errorf("the import %q is circular or not among the schema's references", path)
		}
		how.AllowUnresolvable = true
	}
	return how.New(parsed, &l.files)
}

// load registers an imported file, if it is available.
func (l *protoLinker) load(path string) error {
	if l.begun[path] {
		return nil
	}
	l.begun[path] = true
	for _, builtIn := range []protoreflect.FileDescriptor{
		timestamppb.File_google_protobuf_timestamp_proto, durationpb.File_google_protobuf_duration_proto,
		wrapperspb.File_google_protobuf_wrappers_proto,
	} {
		if builtIn.Path() == path {
			return l.files.RegisterFile(builtIn)
		}
	}
	i := slices.IndexFunc(l.references, func(f File) bool { return f.Name == path })
	if i < 0 {
		i = slices.IndexFunc(l.references, func(f File) bool { return strings.HasSuffix(f.Name, "/"+path) })
	}
	if i < 0 {
		return nil
	}
	linked, err := l.link(File{path, l.references[i].Text})
	if err != nil {
		return err
	}
	return l.files.RegisterFile(linked)
}

// parseProtobuf reads source text, or the descriptor in base64 that some serializers register.
func parseProtobuf(file File) (*descriptorpb.FileDescriptorProto, error) {
	if raw, err := base64.StdEncoding.DecodeString(file.Text); err == nil {
		parsed := &descriptorpb.FileDescriptorProto{}
		err := proto.Unmarshal(raw, parsed)
		parsed.Name = &file.Name
		return parsed, err
	}
	report := reporter.NewHandler(nil)
	tree, err := parser.Parse(file.Name, strings.NewReader(file.Text), report)
	if err != nil {
		return nil, err
	}
	// Confluent's Java serializer spells out the entry type of a map, which the parser's validation
	// forbids. Linking validates the result in any case.
	result, err := parser.ResultFromAST(tree, !strings.Contains(file.Text, "map_entry"), report)
	if err != nil {
		return nil, err
	}
	_, err = options.InterpretUnlinkedOptions(result)
	return result.FileDescriptorProto(), err
}

// protoRecords holds the messages by full name.
type protoRecords map[protoreflect.FullName]*record

// declared returns the shapes of messages, with nil in the place of a map's entry type.
func (records protoRecords) declared(messages protoreflect.MessageDescriptors) []*shape {
	out := make([]*shape, messages.Len())
	for i := range out {
		if m := messages.Get(i); !m.IsMapEntry() {
			out[i] = &shape{kind: Object, encoding: delimited, record: records.record(m)}
		}
	}
	return out
}

func (records protoRecords) record(m protoreflect.MessageDescriptor) *record {
	if r := records[m.FullName()]; r != nil {
		return r
	}
	fields := m.Fields()
	r := &record{byName: map[string]*member{}, byNumber: map[int32]*member{}, slots: fields.Len()}
	records[m.FullName()] = r
	for i := range fields.Len() {
		f := fields.Get(i)
		added := &member{name: []byte(f.Name()), shape: records.field(f), number: f.Number(), slot: i}
		if oneof := f.ContainingOneof(); oneof != nil {
			added.slot = oneof.Fields().Get(0).Index()
		}
		if !f.HasPresence() && added.shape.kind != Opaque {
			added.absent = &node{shape: added.shape, kind: added.shape.kind}
		}
		r.add(added)
		r.byNumber[int32(f.Number())] = added
	}
	r.nested = records.declared(m.Messages())
	return r
}

// field returns the shape of a message's field. Redaction removes it, unless it is a string or required.
func (records protoRecords) field(f protoreflect.FieldDescriptor) *shape {
	switch {
	case f.IsMap():
		return &shape{kind: Object, key: records.single(f.MapKey()), element: records.single(f.MapValue())}
	case f.IsList():
		s := &shape{kind: List, element: records.single(f)}
		if wire := s.element.wireType(); wire != protowire.BytesType && s.element.kind != Opaque {
			s.packed = new(*s.element)
			s.packed.blank = s.packed.blank[protowire.SizeTag(f.Number()):]
		}
		return s
	}
	s := records.single(f)
	s.required = f.Cardinality() == protoreflect.Required
	if !s.required && f.Kind() != protoreflect.StringKind {
		s.blank, s.noBlank = "", nil
	}
	return s
}

// single returns the shape of one occurrence of a field. Its blank is a tag and a zero value.
func (records protoRecords) single(f protoreflect.FieldDescriptor) *shape {
	s, zero := protoScalar(f.Kind()), "\x00"
	switch message, enum := f.Message(), f.Enum(); {
	case f.Kind() == protoreflect.GroupKind:
		return &shape{kind: Opaque, encoding: group, noBlank: errOpaque}
	case message != nil && message.IsPlaceholder(), enum != nil && enum.IsPlaceholder():
		return &shape{kind: Opaque, noBlank: errOpaque}
	case message != nil:
		s = &shape{kind: Object, encoding: delimited, record: records.record(message)}
		if message.RequiredNumbers().Len() > 0 {
			s.noBlank = errors.New("it cannot be absent and has required fields")
		}
	case enum != nil:
		s = &shape{kind: String, encoding: varint, narrow: true, symbols: map[int64][]byte{}}
		for i := enum.Values().Len() - 1; i >= 0; i-- { // the first of several aliases wins
			s.symbols[int64(enum.Values().Get(i).Number())] = []byte(enum.Values().Get(i).Name())
		}
		if s.symbols[0] == nil {
			s.noBlank = errors.New("it cannot be absent and is an enum without the number 0")
		}
	case s.kind == String:
		zero = string(protowire.AppendString(nil, Redacted))
	case s.wireType() == protowire.Fixed32Type:
		zero = strings.Repeat(zero, 4)
	case s.wireType() == protowire.Fixed64Type:
		zero = strings.Repeat(zero, 8)
	}
	s.blank = string(protowire.AppendTag(nil, f.Number(), s.wireType())) + zero
	return s
}

func protoScalar(kind protoreflect.Kind) *shape {
	s, name := &shape{kind: Number, encoding: varint}, kind.String()
	s.narrow = strings.HasSuffix(name, "32")
	s.unsigned = strings.HasPrefix(name, "uint") || strings.HasPrefix(name, "fixed")
	switch kind {
	case protoreflect.BoolKind:
		s.kind = Bool
	case protoreflect.StringKind:
		s.kind, s.encoding = String, delimited
	case protoreflect.BytesKind:
		s.kind, s.encoding = Bytes, delimited
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		s.encoding = zigzag
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		s.encoding = int32Bits
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		s.encoding = int64Bits
	case protoreflect.FloatKind:
		s.encoding = float32Bits
	case protoreflect.DoubleKind:
		s.encoding = float64Bits
	default:
	}
	return s
}

func (s *shape) wireType() protowire.Type {
	switch s.encoding {
	case varint, zigzag:
		return protowire.VarintType
	case int32Bits, float32Bits:
		return protowire.Fixed32Type
	case int64Bits, float64Bits:
		return protowire.Fixed64Type
	default:
		return protowire.BytesType
	}
}
