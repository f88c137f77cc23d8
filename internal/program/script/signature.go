package script

import (
	"slices"
	"strings"
)

// A signature describes the parameters of a function.
//
// A call has one slot for each of params, then one for *args and one for **kwargs if the function has them, and then
// the other local variables. That is how the resolver numbers them.
type signature struct {
	name       string
	params     []parameter
	unnamed    int // unnamed counts the leading parameters that cannot be given by name.
	positional int // positional counts the leading parameters that can be given by position.
	hasArgs    bool
	hasKwargs  bool
	slots      int
}

type parameter struct {
	name     string
	optional bool
}

// A namedArg is an argument of the form name=value.
type namedArg struct {
	name  string
	value Value
}

// parseSignature reads the notation of [Functions].
func parseSignature(text string) *signature {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune("(, )", r) })
	s := &signature{name: words[0]}

	afterStar := false
	for _, word := range words[1:] {
		switch {
		case word == "/":
			s.unnamed = len(s.params)
		case word == "*":
			afterStar = true
		case strings.HasPrefix(word, "**"):
			s.hasKwargs = true
			s.slots++
		case strings.HasPrefix(word, "*"):
			afterStar = true
			s.hasArgs = true
			s.slots++
		default:
			name, optional := strings.CutSuffix(word, "?")
			s.params = append(s.params, parameter{name: name, optional: optional})
			s.slots++
			if !afterStar {
				s.positional++
			}
		}
	}
	return s
}

// bind returns the slots of a call, in which the omitted arguments are nil. It takes ownership of args, whose spare
// capacity must be zeroed.
func (t *Thread) bind(s *signature, args []Value, named []namedArg) []Value {
	t.Pay(2+s.slots, stepPrice)
	if len(args) > s.positional && !s.hasArgs {
		panic(s.tooMany(len(args)))
	}

	var slots []Value
	next := len(s.params)
	if s.hasArgs {
		slots = make([]Value, s.slots)
		taken := copy(slots[:s.positional], args)
		slots[next] = tuple(args[taken:])
		next++
	} else {
		slots = slices.Grow(args, s.slots-len(args))[:s.slots]
	}

	var kwargs *dict
	if s.hasKwargs {
		kwargs = t.newDict()
		slots[next] = kwargs
	}
	for _, arg := range named {
		t.bindNamed(s, arg, slots, kwargs)
	}

	for i, param := range s.params {
		if slots[i] == nil && !param.optional {
			panic(failf("%s needs the argument %s", s.name, brief(param.name)))
		}
	}
	return slots
}

func (t *Thread) bindNamed(s *signature, arg namedArg, slots []Value, kwargs *dict) {
	t.Pay(len(s.params), scanPrice+len(arg.name))
	i := slices.IndexFunc(s.params, func(p parameter) bool { return p.name == arg.name })

	var repeated bool
	switch {
	case i >= s.unnamed:
		repeated = slots[i] != nil
		slots[i] = arg.value
	case kwargs != nil:
		repeated = kwargs.set(t, arg.name, arg.value)
	case i >= 0:
		panic(failf("%s takes this argument without its name; remove %s=", s.name, arg.name))
	default:
		panic(failf("%s has no parameter %s", s.name, Quote(arg.name)))
	}

	if repeated {
		panic(failf("%s got the argument %s twice", s.name, Quote(arg.name)))
	}
}

func (s *signature) tooMany(got int) *failure {
	noun := "argument"
	if s.positional < len(s.params) || s.hasKwargs {
		noun = "positional argument"
	}

	limit := plural(s.positional, noun)
	if s.positional > 0 && s.params[s.positional-1].optional {
		limit = "at most " + limit
	}
	return failf("%s takes %s, but got %d", s.name, limit, got)
}
