package liar

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/wire"
)

// Edit returns the file of a saved proof, as its holder might edit it with the help of the faulty replica. Parts of it
// may come from whatever the liar has overheard, or from the other proof.
func (l *Liar) Edit(proof, other proto.Message) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	// Most changes make a proof invalid, which would hide the effect of the others.
	proof = proto.Clone(proof)
	if l.oneIn(2) {
		proof = l.falsify(proof)
	}
	for range l.random.IntN(3) {
		pick(l, l.sign, l.sign, l.withhold, l.changeLists, l.changeLists)(proof)
	}

	fields, err := fieldsIn(proof)
	if err != nil {
		return nil, err
	}
	spare, err := fieldsIn(other)
	if err != nil {
		return nil, err
	}
	if len(fields) > 0 && l.oneIn(2) {
		fields = l.changeFields(fields, spare)
	}

	text := objectOf(fields)
	if l.oneIn(8) {
		around := []field{{name: "answer", value: text}, {name: "receipt", value: objectOf(spare)}}
		text = objectOf(l.changeFields(around, spare))
	}
	return []byte(text), nil
}

// changeLists changes each list in a message, and sometimes an element of it too.
func (l *Liar) changeLists(m proto.Message) {
	for _, p := range placesIn(m) {
		if p.field.IsList() {
			l.changeList(p.in.Mutable(p.field).List())
		}
	}

	if parts := partsOf[proto.Message](m)[1:]; len(parts) > 0 && l.oneIn(2) {
		l.change(pick(l, placesIn(pick(l, parts...))...))
	}
}

// A field is a member of a JSON object. Its value is in JSON too.
type field struct{ name, value string }

func fieldsIn(m proto.Message) (fields []field, _ error) {
	text, err := wire.Marshaler{}.Marshal(m)
	if err != nil {
		return nil, err
	}

	in := json.NewDecoder(bytes.NewReader(text))
	for _, err = in.Token(); err == nil && in.More(); {
		name, _ := in.Token() // Decode reports any error.
		var value json.RawMessage
		err = in.Decode(&value)
		fields = append(fields, field{name: fmt.Sprint(name), value: string(value)})
	}
	return fields, err
}

func objectOf(fields []field) string {
	var members []string
	for _, f := range fields {
		members = append(members, fmt.Sprintf("%q:%s", f.name, f.value))
	}
	return "{" + strings.Join(members, ",") + "}"
}

// changeFields makes an edit that only the text can express, and on which two parsers may therefore disagree.
func (l *Liar) changeFields(fields, spare []field) []field {
	i := l.random.IntN(len(fields))
	f := &fields[i]
	extra := pick(l, *f, pick(l, spare...))

	switch l.random.IntN(6) {
	case 0:
		fields = slices.Delete(fields, i, i+1)
	case 1:
		fields = append(fields, extra)
	case 2:
		extra.name = pick(l, strings.ToUpper(extra.name), camelCase(extra.name), "note")
		fields = append(fields, extra)
	case 3:
		f.name = pick(l, strings.ToUpper(f.name), camelCase(f.name))
	case 4:
		bare := strings.Trim(f.value, `"`)
		f.value = pick(l, "null", "[]", "{}", "true", `""`, "0", "["+f.value+"]", bare, bare+".0", bare+"e0",
			fmt.Sprintf("%q", bare), fmt.Sprintf("%q", " "+bare), fmt.Sprintf("%q", strings.TrimRight(bare, "=")))
	}

	l.random.Shuffle(len(fields), func(i, j int) { fields[i], fields[j] = fields[j], fields[i] })
	return fields
}

func camelCase(name string) string {
	words := strings.Split(name, "_")
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return strings.Join(words, "")
}
