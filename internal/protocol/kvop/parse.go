package kvop

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A form lists the fields that a verb has besides "op". The required ones come first.
type form struct {
	fields   []string
	required int
}

// A grammar describes the operations that one version of the rules accepts.
type grammar struct {
	forms  map[Verb]form
	fields []string // fields lists the fields of all forms.
	verbs  string   // verbs lists the keys of forms, for an error.
}

var version6 = grammar{
	forms: map[Verb]form{
		Put:    {fields: []string{"key", "value"}, required: 2},
		Get:    {fields: []string{"key"}, required: 1},
		Delete: {fields: []string{"key"}, required: 1},
		CAS:    {fields: []string{"key", "old", "new"}, required: 3},
		List:   {fields: []string{"prefix", "after", "limit"}},
	},
	fields: []string{"op", "key", "value", "old", "new", "prefix", "after", "limit"},
	verbs:  "put, get, delete, cas or list",
}

// newFields lists the fields that version 8 has added. Each of its new operations has at least one of them.
var newFields = []string{"values", "ttl_seconds", "amount", "min", "conditions", "steps"}

var version8 = grammar{
	forms: map[Verb]form{
		Put:    {fields: []string{"key", "value", "ttl_seconds"}, required: 2},
		Get:    version6.forms[Get],
		Delete: version6.forms[Delete],
		CAS:    version6.forms[CAS],
		List:   {fields: []string{"prefix", "after", "limit", "values"}},
		Add:    {fields: []string{"key", "amount", "min"}, required: 2},
		Atomic: {fields: []string{"conditions", "steps"}},
	},
	fields: slices.Concat(version6.fields, newFields),
	verbs:  "put, get, delete, add, cas, list or atomic",
}

// stepGrammar has no lists among its fields, so parsing never recurses more than once.
var stepGrammar = grammar{
	forms: map[Verb]form{
		Put:    version8.forms[Put],
		Get:    version8.forms[Get],
		Delete: version8.forms[Delete],
		Add:    version8.forms[Add],
	},
	fields: []string{"op", "key", "value", "ttl_seconds", "amount", "min"},
	verbs:  "put, get, delete or add",
}

// Parse decodes and validates an operation under the latest rules. The result may point into op.
func Parse(op []byte) (Op, error) { return version8.parse(op) }

// ParseVersion6 is like Parse, but follows versions 6 and 7 of the rules.
func ParseVersion6(op []byte) (Op, error) { return version6.parse(op) }

func (g *grammar) parse(op []byte) (Op, error) {
	s := newScanner(op)
	var o Op
	given, err := s.object(func(name string) error { return g.parseField(&s, &o, name) })
	if err != nil {
		return Op{}, err
	}

	if err := s.finish(); err != nil {
		return Op{}, err
	}
	if err := g.check(&o, given); err != nil {
		return Op{}, err
	}
	return o, nil
}

func (g *grammar) parseField(s *scanner, o *Op, name string) (err error) {
	if !slices.Contains(g.fields, name) {
		return inField(name, g.errUnknownField())
	}

	switch name {
	case "op":
		var verb []byte
		verb, err = s.text()
		o.Verb = Verb(verb)
	case "key", "prefix":
		o.Key, err = s.key()
	case "after":
		o.After, err = s.key()
	case "value", "new":
		o.Value, err = s.data()
	case "old":
		o.IfAbsent = s.take("null")
		if !o.IfAbsent {
			o.Old, err = s.data()
		}
	case "limit":
		o.Limit, err = s.limit()
	case "values":
		o.Values, err = s.boolean()
	case "ttl_seconds":
		o.TTL, err = s.ttl()
	case "amount":
		o.Amount, err = s.integer()
	case "min":
		o.Min = new(int64)
		*o.Min, err = s.integer()
	case "conditions":
		o.Conditions, err = parseList(s, name, MaxConditions, parseCondition)
		return err
	case "steps":
		o.Steps, err = parseList(s, name, MaxSteps, parseStep)
		return err
	}
	return inField(name, err)
}

func (g *grammar) errUnknownField() error {
	kind := "operation"
	if g == &stepGrammar {
		kind = "step"
	}

	last := len(g.fields) - 1
	return fmt.Errorf("no %s has it; the fields are %s and %s", kind, strings.Join(g.fields[:last], ", "), g.fields[last])
}

// inField adds the name of a field to an error, unless that is nil.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("field %s: %w", quote(name), err)
}

var errEmptyKey = errors.New("the key must not be empty")

// check returns an error unless the given fields are those of the verb. Ignoring a stray "old", for example, would turn
// what was meant as a conditional write into an unconditional one.
func (g *grammar) check(o *Op, given []string) error {
	form, known := g.forms[o.Verb]
	if !known {
		return fmt.Errorf(`the field "op" must be %s, got %s`, g.verbs, quote(string(o.Verb)))
	}

	for _, name := range given {
		if name != "op" && !slices.Contains(form.fields, name) {
			return fmt.Errorf("%s has no field %s; it takes %s", o.Verb, quote(name), strings.Join(form.fields, ", "))
		}
	}
	for _, name := range form.fields[:form.required] {
		if !slices.Contains(given, name) {
			return fmt.Errorf("%s needs the field %s", o.Verb, quote(name))
		}
	}

	switch {
	case o.Verb == Atomic && len(o.Conditions)+len(o.Steps) == 0:
		return errors.New(`atomic needs at least one item in "conditions" or "steps"`)
	case form.required > 0 && len(o.Key) == 0:
		return errEmptyKey
	case o.TTL > 0 && len(o.Key) > MaxExpiringKey:
		return fmt.Errorf("a key that expires may have at most %d bytes, but this one has %d", MaxExpiringKey, len(o.Key))
	}
	return nil
}

// parseList reads the list in the named field. An error in an item begins with the item's place, as in "steps[2]".
func parseList[T any](s *scanner, name string, most int, parseItem func(*scanner) (T, error)) ([]T, error) {
	if err := s.expect("["); err != nil {
		return nil, inField(name, err)
	}
	if s.take("]") {
		return nil, nil
	}

	var items []T
	for more := true; more; more = s.take(",") {
		if len(items) == most {
			return nil, inField(name, fmt.Errorf("it has more than %d items; split the operation", most))
		}

		item, err := parseItem(s)
		if err != nil {
			return nil, fmt.Errorf("%s[%d]: %w", name, len(items), err)
		}
		items = append(items, item)
	}

	if !s.take("]") {
		return nil, inField(name, s.expected(`"," or "]"`))
	}
	return items, nil
}

func parseStep(s *scanner) (Op, error) {
	var step Op
	given, err := s.object(func(name string) error { return stepGrammar.parseField(s, &step, name) })
	if err != nil {
		return Op{}, err
	}
	return step, stepGrammar.check(&step, given)
}

var errNoTest = errors.New(`a condition needs a "key", and either "value" or "exists"`)

func parseCondition(s *scanner) (Condition, error) {
	var c Condition
	given, err := s.object(func(name string) error { return inField(name, c.parseField(s, name)) })
	switch {
	case err != nil:
		return c, err
	case len(given) != 2 || !slices.Contains(given, "key"):
		return c, errNoTest
	case len(c.Key) == 0:
		return c, errEmptyKey
	}
	return c, nil
}

func (c *Condition) parseField(s *scanner, name string) (err error) {
	switch name {
	case "key":
		c.Key, err = s.key()
	case "exists":
		c.Exists, err = s.boolean()
	case "value":
		if s.take("null") {
			return errors.New(`to demand that the key is absent, write "exists":false`)
		}
		c.Exists = true
		c.HasValue = true
		c.Value, err = s.data()
	default:
		err = errNoTest
	}
	return err
}

// maxQuoted is the number of bytes that quote shows.
const maxQuoted = 32

// quote shows the beginning of a caller's word in an error. Unlike %q, it does not depend on Go's Unicode tables.
func quote(word string) string {
	if len(word) > maxQuoted {
		word = word[:maxQuoted] + "..."
	}

	shown := []byte(word)
	for i, c := range shown {
		if c < ' ' || c > '~' {
			shown[i] = '?'
		}
	}
	return string(appendData(nil, shown))
}
