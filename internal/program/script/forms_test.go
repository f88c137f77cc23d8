package script

import (
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
)

// A form is a statement that applies one operation to the first few of the variables a, b, c, d and e. It may leave a
// result in r.
type form struct {
	statement string
	arity     int
}

// newForm replaces each $ with a variable.
func newForm(pattern string) form {
	f := form{statement: pattern, arity: strings.Count(pattern, "$")}
	for _, variable := range "abcde"[:f.arity] {
		f.statement = strings.Replace(f.statement, "$", string(variable), 1)
	}
	return f
}

// source returns a program whose result also shows any change to the first operand.
func (f form) source() string {
	return "def main(a=0, b=0, c=0, d=0, e=0):\n r, alias = None, a\n " + f.statement + "\n return r, a, alias"
}

// allForms lists every operator, function and method. It reads the evaluator's tables, so that none can be forgotten.
func allForms() []form {
	patterns := []string{
		"r = $[$]", "r = $[$:$]", "r = $[::$]", "r = $[$:$:$]", "$[$] = $", "$[$] += $", "r = {$: 1, $: 2}", "r, _ = $",
		"r = $ and $", "r = $ or $", "r = [x for x in $]", "r = {k: v for k, v in $}", "for r in $: break", "r = $.pop",
		"r = $($)", "r = max(*$)", "r = zip(*$)", "print(*$)", "r = dict(**$)", "r = list($.elems())",
		"r = list($.elem_ords())", "r = list($.codepoints())", "r = list($.codepoint_ords())", "r = $ in range($, $, $)",
		"r = (lambda x, a=1, *rest, b=2, **named: (x, a, rest, b, named))(*$, **$)",
	}
	for token := range unaryOperators {
		patterns = append(patterns, "r = "+token.String()+" $")
	}
	for token := range binaryOperators {
		patterns = append(patterns, "r = $ "+token.String()+" $")
	}
	for token := range augmentedOperators {
		patterns = append(patterns, "$ "+token.String()+" $")
	}

	patterns = append(patterns, callPatterns("r = ", builtins)...)
	for _, module := range builtinModules {
		patterns = append(patterns, callPatterns("r = ", module.members)...)
	}
	for _, table := range methods {
		patterns = append(patterns, callPatterns("r = $.", table)...)
	}

	slices.Sort(patterns)
	return transform(slices.Compact(patterns), newForm)
}

func callPatterns(prefix string, functions map[string]*Function) []string {
	var patterns []string
	for _, function := range functions {
		for count := range 4 {
			if !function.Accepts(count) {
				continue
			}

			call := prefix + function.name + "(" + strings.Repeat("$, ", count)
			patterns = append(patterns, call+")")
			if count > 1 {
				continue
			}

			for _, param := range function.params[function.positional:] {
				patterns = append(patterns, call+param.name+"=$)")
			}
			if function.hasKwargs {
				patterns = append(patterns, call+"a=$)")
			}
		}
	}
	return patterns
}

// combinations yields every list of count operands, or a fixed sample if there are more than limit.
func combinations[T any](operands []T, count, limit int) iter.Seq[[]T] {
	total := 1
	for range count {
		total *= len(operands)
	}

	return func(yield func([]T) bool) {
		random := rand.NewPCG(1, 2)
		for number := range min(total, limit) {
			if total > limit {
				number = int(random.Uint64() % uint64(total))
			}

			chosen := make([]T, count)
			for i := range chosen {
				chosen[i] = operands[number%len(operands)]
				number /= len(operands)
			}
			if !yield(chosen) {
				return
			}
		}
	}
}
