package kvop

import (
	"maps"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file lists the operations that each version of the rules accepts. A released grammar must never change, so a new
// verb or field needs a new one. It may reuse the forms of earlier grammars, but has its own steps.

// A form lists the fields that a verb has besides "op". The required ones come first.
type form struct {
	fields   []string
	required int
}

// A grammar describes either the operations that one version of the rules accepts, or their steps.
type grammar struct {
	forms  map[Verb]form
	fields []string // fields lists the fields of all forms.
	verbs  string   // verbs lists the keys of forms, for an error.
	noun   string   // noun is what an error calls the things that the grammar describes.

	// steps describes the steps of an Atomic. It has no lists among its fields, so parsing recurses only once.
	steps *grammar

	// namesNull makes a null that is refused get an error of its own. In the fields that nullable lists, null means
	// that the field is absent. These are only fields whose loss is harmless, because JavaScript writes NaN as null.
	namesNull bool
	nullable  []string
}

// grammars lists the grammars from the oldest to the newest, each with the first version of the rules that has it. Each
// accepts all that the one before it does, with the same meaning.
var grammars = []edition{
	{grammar: &version6, since: rules.KVJSONSince, adds: "the JSON form of kv"},
	{grammar: &version8, since: rules.KVAtomicSince, adds: "atomic, add, ttl_seconds and a list with values"},
	{
		grammar: &version9, since: rules.KVExpiringCountersSince,
		adds: "add with ttl_seconds, and null in place of leaving out an optional field",
	},
	{grammar: &version10, since: rules.KVFloorSince, adds: "add with from_floor"},
}

type edition struct {
	*grammar
	since uint64
	adds  string // adds tells the user of an older cluster what is new.
}

func grammarOf(version uint64) *grammar {
	for _, g := range slices.Backward(grammars) {
		if g.since <= version {
			return g.grammar
		}
	}
	return grammars[0].grammar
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
	noun:   "operation",
}

var version8 = grammar{
	forms: map[Verb]form{
		Put:    steps8.forms[Put],
		Get:    version6.forms[Get],
		Delete: version6.forms[Delete],
		CAS:    version6.forms[CAS],
		List:   {fields: []string{"prefix", "after", "limit", "values"}},
		Add:    steps8.forms[Add],
		Atomic: {fields: []string{"conditions", "steps"}},
	},
	fields: slices.Concat(version6.fields, []string{"values", "ttl_seconds", "amount", "min", "conditions", "steps"}),
	verbs:  "put, get, delete, add, cas, list or atomic",
	noun:   "operation",
	steps:  &steps8,
}

var steps8 = grammar{
	forms: map[Verb]form{
		Put:    {fields: []string{"key", "value", "ttl_seconds"}, required: 2},
		Get:    version6.forms[Get],
		Delete: version6.forms[Delete],
		Add:    {fields: []string{"key", "amount", "min"}, required: 2},
	},
	fields: []string{"op", "key", "value", "ttl_seconds", "amount", "min"},
	verbs:  "put, get, delete or add",
	noun:   "step",
}

var version9 = grammar{
	forms: map[Verb]form{
		Put:    version8.forms[Put],
		Get:    version8.forms[Get],
		Delete: version8.forms[Delete],
		CAS:    version8.forms[CAS],
		List:   version8.forms[List],
		Add:    steps9.forms[Add],
		Atomic: version8.forms[Atomic],
	},
	fields:    version8.fields,
	verbs:     version8.verbs,
	noun:      "operation",
	steps:     &steps9,
	namesNull: true,
	nullable:  []string{"conditions", "steps", "prefix", "after", "limit", "values"},
}

var steps9 = grammar{
	forms: map[Verb]form{
		Put:    steps8.forms[Put],
		Get:    steps8.forms[Get],
		Delete: steps8.forms[Delete],
		Add:    {fields: []string{"key", "amount", "min", "ttl_seconds"}, required: 2},
	},
	fields:    steps8.fields,
	verbs:     steps8.verbs,
	noun:      "step",
	namesNull: true,
}

var version10 = grammar{
	forms: map[Verb]form{
		Put:    version9.forms[Put],
		Get:    version9.forms[Get],
		Delete: version9.forms[Delete],
		CAS:    version9.forms[CAS],
		List:   version9.forms[List],
		Add:    steps10.forms[Add],
		Atomic: version9.forms[Atomic],
	},
	fields:    slices.Concat(version9.fields, []string{"from_floor"}),
	verbs:     version9.verbs,
	noun:      "operation",
	steps:     &steps10,
	namesNull: true,
	nullable:  version9.nullable,
}

var steps10 = grammar{
	forms: map[Verb]form{
		Put:    steps9.forms[Put],
		Get:    steps9.forms[Get],
		Delete: steps9.forms[Delete],
		Add:    {fields: []string{"key", "amount", "min", "ttl_seconds", "from_floor"}, required: 2},
	},
	fields:    slices.Concat(steps9.fields, []string{"from_floor"}),
	verbs:     steps9.verbs,
	noun:      "step",
	namesNull: true,
}

// A Form describes a verb of the newest grammar, so that tests can cover it without a list of their own.
type Form struct {
	Verb               Verb
	Required, Optional []string // These are the names of the fields besides "op".
}

// Forms returns the forms of the operations and of the steps under the latest rules, sorted by their verbs.
func Forms() (operations, steps []Form) {
	newest := grammarOf(rules.Latest)
	return newest.sortedForms(), newest.steps.sortedForms()
}

func (g *grammar) sortedForms() (forms []Form) {
	for _, verb := range slices.Sorted(maps.Keys(g.forms)) {
		fields, required := slices.Clone(g.forms[verb].fields), g.forms[verb].required
		forms = append(forms, Form{Verb: verb, Required: fields[:required:required], Optional: fields[required:]})
	}
	return forms
}
