package liar

import (
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
)

// falsify returns a copy of m in which a few fields differ.
func (l *Liar) falsify(m proto.Message) proto.Message {
	m = proto.Clone(m)
	for changes := 1 + l.random.IntN(2); changes > 0; {
		all := placesIn(m)
		if len(all) == 0 {
			break
		}

		// Bytes are what callers get, and a lie about a field that is set is more often believed.
		payload := slices.DeleteFunc(slices.Clone(all), func(p place) bool { return !p.isBytes() || !p.isSingle() })
		if len(payload) > 0 && l.oneIn(2) {
			all = payload
		}
		if p := pick(l, all...); p.in.Has(p.field) || l.oneIn(4) {
			l.change(p)
			changes--
		}
	}

	if l.oneIn(2) {
		l.borrow(m)
	}
	if !l.oneIn(4) {
		l.sign(m)
	}
	l.confine(m)
	return m
}

// borrow fills empty fields with what the others have just said, such as the digest of the true result.
func (l *Liar) borrow(m proto.Message) {
	for _, p := range placesIn(m) {
		other := l.memory.latest[p.in.Descriptor().FullName()]
		if other != nil && p.isBytes() && other.Has(p.field) && !p.in.Has(p.field) {
			p.in.Set(p.field, other.Get(p.field))
		}
	}
}

// invent returns an earlier response that is made to look like the one to a request, or nil if there has been none.
func (l *Liar) invent(output protoreflect.MessageDescriptor, in proto.Message) proto.Message {
	m := l.recall(output)
	if m == nil {
		return nil
	}

	// All that a session says has one type, so the liar tries several kinds of item at once.
	if session, ok := m.(*pbftv1.SessionResponse); ok {
		for range 4 {
			proto.Merge(m, l.recall(output))
		}
		session.Info = nil
		if l.oneIn(2) {
			reason := pbftv1.RefusalReason(l.random.IntN(len(pbftv1.RefusalReason_name) + 1))
			session.Refusals = append(session.Refusals, &pbftv1.Refusal{LastNumber: math.MaxUint64, Reason: reason})
		}
	}

	asked := map[string]protoreflect.Value{}
	for _, p := range placesIn(in) {
		if p.isSingle() && p.field.Message() == nil {
			asked[p.key()] = p.get()
		}
	}
	for _, p := range placesIn(m) {
		if v, ok := asked[p.key()]; ok && !p.field.IsList() && !l.oneIn(8) {
			p.in.Set(p.field, v)
		}
	}

	if l.oneIn(2) {
		return l.falsify(m)
	}
	l.sign(m)
	return m
}

// misask returns a request that differs a little from the caller's.
func (l *Liar) misask(in proto.Message) proto.Message {
	in = l.falsify(in)
	if question, ok := in.(*pbftv1.ProveRequest); ok {
		question.Token = "" // It is valid only for the caller's own question.
	}
	return in
}

// change gives a field another value.
func (l *Liar) change(p place) {
	known := l.memory.values[p.key()]
	switch f := p.field; {
	case f.IsMap() || l.oneIn(8):
		p.in.Clear(f)
	case f.IsList():
		l.changeList(p.in.Mutable(f).List())
	case len(known) > 0 && l.oneIn(2):
		p.in.Set(f, cloneValue(pick(l, known...)))
	case f.Message() != nil:
		p.in.Mutable(f)
	case f.Name() == chainField:
		p.in.Set(f, protoreflect.ValueOf(l.otherChain(p.get().Bytes())))
	default:
		p.in.Set(f, l.other(p.get()))
	}
}

// changeList adds, repeats, swaps or removes an element.
func (l *Liar) changeList(list protoreflect.List) {
	n := list.Len()
	if n == 0 || l.oneIn(4) {
		list.Append(list.NewElement())
		return
	}

	i, j := l.random.IntN(n), l.random.IntN(n)
	first := list.Get(i)
	if l.oneIn(3) {
		list.Append(cloneValue(first))
		return
	}
	list.Set(i, list.Get(j))
	list.Set(j, first)
	list.Truncate(n - l.random.IntN(2))
}

func cloneValue(v protoreflect.Value) protoreflect.Value {
	if m, ok := v.Interface().(protoreflect.Message); ok {
		return protoreflect.ValueOfMessage(proto.Clone(m.Interface()).ProtoReflect())
	}
	return v
}

// other returns a value near a scalar, or an extreme one.
func (l *Liar) other(v protoreflect.Value) protoreflect.Value {
	near := func(n uint64) uint64 {
		return pick(l, n+1, n-1, n+32, n+1<<20, 1<<53-1, math.MaxUint64, math.MaxInt64, l.random.Uint64N(5))
	}

	switch x := v.Interface().(type) {
	case bool:
		return protoreflect.ValueOf(!x)
	case uint64:
		return protoreflect.ValueOf(near(x))
	case int64:
		return protoreflect.ValueOf(int64(near(uint64(x))))
	case uint32:
		return protoreflect.ValueOf(uint32(near(uint64(x))))
	case int32:
		return protoreflect.ValueOf(int32(near(uint64(x))))
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(l.random.IntN(len(pbftv1.Subject_name))))
	case string:
		return protoreflect.ValueOf(x + "lie")
	case []byte:
		if len(x) == 0 || l.oneIn(4) {
			return protoreflect.ValueOf(slices.Concat(x[:l.random.IntN(len(x)+1)], []byte("lie")))
		}
		x = slices.Clone(x)
		x[l.random.IntN(len(x))] ^= 1 << l.random.IntN(2)
		return protoreflect.ValueOf(x)
	}
	return v
}

// otherChain spoils one proof of a chain. It flips no bits at random, for the reason that confine gives: the first
// proof holds addresses that nobody has signed.
func (l *Liar) otherChain(encoded []byte) []byte {
	r := crypto.NewReader(encoded)
	chain, err := epochproof.ReadChain(&r)
	if err != nil || len(chain) == 0 {
		return []byte("lie")
	}

	i := l.random.IntN(len(chain))
	votes := chain[i].Certificate.Votes
	switch kind := l.random.IntN(5); {
	case kind == 0 || len(votes) == 0:
		chain = slices.Delete(chain, i, i+1)
	case kind == 1:
		chain[i].Epoch.Number++
		chain[i].State.Epoch++
	case kind == 2:
		chain[i].Certificate.Votes = slices.Repeat(votes[:1], len(votes))
	case kind == 3:
		votes[0].Signature[0]++
	default:
		slices.Reverse(chain)
	}
	return chain.Append(nil)
}

// confine removes every address that the liar has made up from a message, and names the liar's own port instead. A
// client or a replica may dial what it is told, and a test must never call anything but its own cluster.
func (l *Liar) confine(m proto.Message) {
	for _, p := range placesIn(m) {
		if p.field.Name() == "reply_url" {
			p.in.Clear(p.field)
		}
	}

	own := []setting{{name: "host", value: host}, {name: "port", value: l.port}, {name: "peer_port", value: l.port}}
	for _, c := range partsOf[*pbftv1.Configuration](m) {
		for _, v := range slices.Clone(c.GetValues()) {
			node, _, ofNode := strings.Cut(v.GetName(), "].")
			for _, part := range own {
				if ofNode {
					l.confineSetting(c, node+"]."+part.name, part.value)
				}
			}
		}
	}
}

// confineSetting gives a setting the value own unless it has a true one. A missing setting could have a default.
func (l *Liar) confineSetting(c *pbftv1.Configuration, name, own string) {
	found := false
	for _, v := range c.GetValues() {
		if v.GetName() != name {
			continue
		}
		found = true
		if !l.memory.settings[setting{name: name, value: v.GetValue()}] {
			v.Value = own
		}
	}

	if !found {
		c.Values = append(c.Values, &pbftv1.ConfigValue{Name: name, Value: own})
	}
}
