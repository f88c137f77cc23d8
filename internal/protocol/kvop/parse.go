package kvop

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Parse decodes and validates an operation under the latest rules. The result may point into op.
func Parse(op []byte) (Op, error) { return ParseUnder(rules.Latest, op) }

// ParseUnder is like Parse, but follows the given version of the rules, which must have the JSON form.
func ParseUnder(version uint64, op []byte) (Op, error) { return grammarOf(version).parse(op) }

func (g *grammar) parse(op []byte) (Op, error) {
	s := newScanner(op)
	var o Op
	given, err := g.parseFields(&s, &o)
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

// parseFields reads an object into o, and returns the names of the fields that count as given.
func (g *grammar) parseFields(s *scanner, o *Op) ([]string, error) {
	var absent []string
	given, err := s.object(func(name string) error {
		if slices.Contains(g.nullable, name) && s.takeNull() {
			absent = append(absent, name)
			return nil
		}
		return g.parseField(s, o, name)
	})
	return slices.DeleteFunc(given, func(name string) bool { return slices.Contains(absent, name) }), err
}

var (
	errNull         = errors.New("it must not be null")
	errNullOptional = fmt.Errorf("%w; give a number, or leave the field out", errNull)
)

// refuseNull returns an error if the next value is null and the grammar names that. Earlier grammars go on to say what
// they have expected.
func (g *grammar) refuseNull(s *scanner, name string) error {
	switch {
	case !g.namesNull || name == "old" || !s.takeNull():
		return nil
	case name == "min" || name == "ttl_seconds":
		return errNullOptional
	}
	return errNull
}

func (g *grammar) parseField(s *scanner, o *Op, name string) (err error) {
	if !slices.Contains(g.fields, name) {
		return inField(name, g.errUnknownField())
	}
	if err := g.refuseNull(s, name); err != nil {
		return inField(name, err)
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
	case "from_floor":
		o.FromFloor, err = s.boolean()
	case "conditions":
		o.Conditions, err = parseList(s, name, MaxConditions, g.parseCondition)
		return err
	case "steps":
		o.Steps, err = parseList(s, name, MaxSteps, g.steps.parseStep)
		return err
	default:
		panic("kvop: the grammar has the field " + name + ", but the parser does not")
	}
	return inField(name, err)
}

func (g *grammar) errUnknownField() error {
	last := len(g.fields) - 1
	return fmt.Errorf("no %s has it; the fields are %s and %s",
		g.noun, strings.Join(g.fields[:last], ", "), g.fields[last])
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

func (g *grammar) parseStep(s *scanner) (Op, error) {
	if err := g.refuseNull(s, ""); err != nil {
		return Op{}, err
	}

	var step Op
	given, err := g.parseFields(s, &step)
	if err != nil {
		return Op{}, err
	}
	return step, g.check(&step, given)
}

var errNoTest = errors.New(`a condition needs a "key", and either "value" or "exists"`)

func (g *grammar) parseCondition(s *scanner) (Condition, error) {
	var c Condition
	if err := g.refuseNull(s, ""); err != nil {
		return c, err
	}

	given, err := s.object(func(name string) error { return inField(name, g.parseTest(s, &c, name)) })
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

// parseTest reads a field of a condition.
func (g *grammar) parseTest(s *scanner, c *Condition, name string) (err error) {
	const absence = `to demand that the key is absent, write "exists":false`

	if !slices.Contains([]string{"key", "exists", "value"}, name) {
		return errNoTest
	}
	switch err := g.refuseNull(s, name); {
	case err != nil && name == "value":
		return fmt.Errorf("%w; %s", err, absence)
	case err != nil:
		return err
	}

	switch name {
	case "key":
		c.Key, err = s.key()
	case "exists":
		c.Exists, err = s.boolean()
	case "value":
		if s.take("null") {
			return errors.New(absence)
		}
		c.Exists = true
		c.HasValue = true
		c.Value, err = s.data()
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
