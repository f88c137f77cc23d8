package liar

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// remembered is how many messages and values of each kind a liar keeps. The oldest one makes room for a new one.
const remembered = 24

// A memory holds what a liar has overheard. Lies that are built from true parts get past more checks than noise does.
type memory struct {
	messages map[protoreflect.FullName][]proto.Message      // messages holds requests and responses, by type.
	latest   map[protoreflect.FullName]protoreflect.Message // latest holds the last message of each type, at any depth.
	values   map[string][]protoreflect.Value                // values holds the values of fields, by place.key.
	settings map[setting]bool                               // settings holds the values of the true configurations.

	// answers holds the last response to each question. Only the length of a test bounds it.
	answers map[string]proto.Message
	// pages holds the first signed page of the state for each query, whatever its cursor.
	pages map[string]*pbftv1.Answer
}

type setting struct{ name, value string }

func newMemory() memory {
	return memory{
		messages: map[protoreflect.FullName][]proto.Message{},
		latest:   map[protoreflect.FullName]protoreflect.Message{},
		values:   map[string][]protoreflect.Value{},
		settings: map[setting]bool{},
		answers:  map[string]proto.Message{},
		pages:    map[string]*pbftv1.Answer{},
	}
}

// overhear remembers a true message, and the value of each of its fields. It locks l.mu.
func (l *Liar) overhear(m proto.Message) {
	m = proto.Clone(m)
	places := placesIn(m)
	name := m.ProtoReflect().Descriptor().FullName()

	l.mu.Lock()
	defer l.mu.Unlock()
	known := &l.memory
	known.messages[name] = keep(known.messages[name], m)

	for _, p := range places {
		known.latest[p.in.Descriptor().FullName()] = p.in
		if p.isSingle() {
			known.values[p.key()] = keep(known.values[p.key()], p.get())
		}
		if v, ok := p.in.Interface().(*pbftv1.ConfigValue); ok {
			known.settings[setting{name: v.GetName(), value: v.GetValue()}] = true
		}
	}
}

func keep[T any](list []T, v T) []T { return append(list[max(0, len(list)-remembered+1):], v) }

// recall returns a copy of an earlier message of the given type, or nil if there has been none.
func (l *Liar) recall(d protoreflect.MessageDescriptor) proto.Message {
	earlier := l.memory.messages[d.FullName()]
	if len(earlier) == 0 {
		return nil
	}
	return proto.Clone(pick(l, earlier...))
}

// exchange remembers the true response to a request, and returns the previous one, or nil. Requests count as
// the same if they differ only in what makes them fresh.
func (l *Liar) exchange(in, out proto.Message) (previous proto.Message) {
	question := string(in.ProtoReflect().Descriptor().FullName())
	for _, p := range placesIn(in) {
		if name := p.field.Name(); p.isSingle() && p.field.Message() == nil && name != "nonce" && name != "token" {
			question += fmt.Sprintf(" %s=%v", name, p.get())
		}
	}

	previous = l.memory.answers[question]
	l.memory.answers[question] = proto.Clone(out)
	return previous
}

// A place is one field of a message, at any depth.
type place struct {
	in    protoreflect.Message
	field protoreflect.FieldDescriptor
}

// key is the same for fields that can take each other's values.
func (p place) key() string {
	if m := p.field.Message(); m != nil {
		return string(m.FullName())
	}
	return string(p.field.Name()) + " " + p.field.Kind().String()
}

func (p place) get() protoreflect.Value { return p.in.Get(p.field) }

// isSingle reports whether the field is set, and is neither a list nor a map.
func (p place) isSingle() bool { return p.in.Has(p.field) && !p.field.IsList() && !p.field.IsMap() }

// isBytes reports whether the field is meant for a single string of bytes.
func (p place) isBytes() bool { return p.field.Kind() == protoreflect.BytesKind && !p.field.IsList() }

// placesIn returns all fields of a message and of the messages in it, whether they are set or not.
func placesIn(m proto.Message) (all []place) {
	for _, part := range partsOf[proto.Message](m) {
		in := part.ProtoReflect()
		fields := in.Descriptor().Fields()
		for i := range fields.Len() {
			all = append(all, place{in: in, field: fields.Get(i)})
		}
	}
	return all
}

// partsOf returns the messages of type T in m, at any depth and including m itself.
func partsOf[T proto.Message](m proto.Message) (parts []T) {
	if part, ok := m.(T); ok {
		parts = append(parts, part)
	}

	// Range would visit the fields in a random order, which the seed does not determine.
	in := m.ProtoReflect()
	fields := in.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.Message() == nil || f.IsMap() || !in.Has(f):
		case f.IsList():
			list := in.Get(f).List()
			for j := range list.Len() {
				parts = append(parts, partsOf[T](list.Get(j).Message().Interface())...)
			}
		default:
			parts = append(parts, partsOf[T](in.Get(f).Message().Interface())...)
		}
	}
	return parts
}
