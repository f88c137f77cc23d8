package script

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.starlark.net/syntax"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

const (
	// sweepFuel covers a few passes over a long operand, or thousands if a pass is not paid for.
	sweepFuel = 500_000
	// maxBytesPerUnit limits what a call allocates for each unit of its fuel.
	maxBytesPerUnit = 3
	// maxSlowdown limits the time of a call, relative to that of an ordinary loop with the same fuel.
	maxSlowdown = 12
)

const awkwardSource = `
def grow(f, x, n):
    for _ in range(n):
        x = f(x)
    return x

def with_gaps():
    d = {i: i for i in range(5000)}
    [d.pop(i) for i in range(1, 4999)]
    return d

one, huge, least, none = 1, 4294967297, -9223372036854775808, None
empty, letter, nothing, function = "", "a", [], repr
long, near, vast, zeros = "a" * 30000, "a" * 70 + "b", "a" * 2000000, "0" * 30000
blank, words, binary = " " * 30000, "\x01\n" * 3000, "é"[1:] * 10000
fields, wide = "%%{0}" * 2000, "%99999999d{:99999999}"
brackets, objects, quoted = "[" * 30000, "[" + "{}," * 1000 + "1]", '"' + "\\n" * 15000 + '"'
numbers, longs = [i * 7919 % 1009 for i in range(1000)], (long + "b",) * 3000
pairs, table, gaps = [(i << 32, i) for i in numbers], {str(i): i for i in numbers}, with_gaps()
shared, deep = grow(lambda x: (x, x), (), 60), grow(lambda x: [x], [], 5000)
endless, view, cycle = range(1 << 62), vast.codepoints(), []
cycle.append(cycle)
fractions, precise = "[" + "1.5," * 1000 + "1]", json.decode("0." + "7" * 30000)
`

func allocatedBy(work func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func timeOf(work func()) time.Duration {
	start := time.Now()
	work()
	return time.Since(start)
}

// A yardstick compares work with a reference on the same machine, so that the machine's speed does not matter.
type yardstick struct {
	reference func()
	limit     time.Duration
}

// allows reports whether work that took the given time is quick enough. A pause can only make it seem slower, so it
// passes if any of many attempts does.
func (y *yardstick) allows(work func(), took time.Duration) bool {
	for range 50 {
		if took <= y.limit {
			return true
		}
		y.limit = maxSlowdown * min(timeOf(y.reference), timeOf(y.reference), timeOf(y.reference))
		took = timeOf(work)
	}
	return false
}

func (y *yardstick) check(t *testing.T, name string, maxBytes uint64, work func()) {
	t.Helper()
	var took time.Duration
	allocated := allocatedBy(func() { took = timeOf(work) })

	// The race detector, which comes with -short, distorts both measures.
	if testing.Short() {
		return
	}
	if allocated > maxBytes {
		t.Errorf("%.80q allocated %d bytes, but the limit is %d", name, allocated, maxBytes)
	}
	if !y.allows(work, took) {
		t.Errorf("%.80q took %v, but the limit on this machine is %v", name, took, y.limit)
	}
}

// endlessLoop returns a function that repeats a statement until it fails or runs out of fuel.
func endlessLoop(t *testing.T, statement string) func(args ...Value) {
	source := "def main(a=0, b=0, c=0, d=0, e=0):\n l, m, s, i = [1], {}, 'a', 2\n while True:\n  " + statement
	program := loadIn(t, newest, source)
	main := program.Function("main")

	return func(args ...Value) {
		_, err := program.Run(Options{Fuel: sweepFuel}, func(t *Thread) { t.Call(main, args...) })
		if err == nil || errors.Is(err, ErrInternal) {
			t.Fatalf("%.80s gave %#v", statement, err)
		}
	}
}

// runaways change collections of their own, or strain the evaluator in other ways than the forms do.
var runaways = []string{
	"pass", "main()", "s += s", "l += l", "l *= 2", "i *= i", "l = [l, l]", "l += $", "l.insert(0, $)", "m.update($)",
	"m[$] = 1", "m[i] = i; i += 1 << 32", "m[1] = 1; m.pop(1); m[0] = 0; list(m)", "m[1] = 1; m.popitem()",
	"l += $; [l.pop(0) for _ in a]", "l += $; [l.reverse() for _ in a]", "l += $; l.sort()", "l.append(lambda: l)",
	"sorted(l, key=main)", "{i: i for i in range(9)}", "json.decode($, None)", "int($, default=0)",
	strings.Repeat("[", 44) + "main()" + strings.Repeat("]", 44),
	strings.Repeat("(lambda: ", 14) + "i" + strings.Repeat(")()", 14),
	"if 0: 0" + strings.Repeat("\n  elif 0: 0", 4000) + "\n  else: main()",
	"(lambda " + strings.Repeat("x", 20000) + ": 1)(" + strings.Repeat("x", 20000) + "=1)",
	"(lambda " + numbered("x%d=0,", 3000) + "**named: 1)(**$)",
}

func numbered(format string, count int) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestFuelBoundsTimeAndMemory(t *testing.T) {
	sweepCosts(t, 12)
}

func TestFuelBoundsTimeAndMemoryForAllPairsOfOperands(t *testing.T) {
	longtest.Slow(t)
	sweepCosts(t, 1000)
}

func sweepCosts(t *testing.T, casesPerForm int) {
	// Reading the statistics of memory stops all processors, which is quickest if there is only one.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	operands := loadIn(t, newest, awkwardSource)
	ordinary := endlessLoop(t, "l = [str(i), i + 1000]")
	y := yardstick{reference: func() { ordinary() }}

	for _, f := range append(allForms(), transform(runaways, newForm)...) {
		loop := endlessLoop(t, f.statement)
		for names := range combinations(namesIn(operands.globals), f.arity, casesPerForm) {
			args := transform(names, operands.Global)
			y.check(t, fmt.Sprint(names, f.statement), maxBytesPerUnit*sweepFuel, func() { loop(args...) })
		}
	}
}

// nestings holds the ways to nest an expression, which takes the place of the $.
var nestings = []string{
	"($)", "[$]", "-$", "not $", "1+$", "{1:$}", "str($)", "lambda:$", "1 if 1 else $", "$[0]", "$.strip()", "$()",
	"[1 for x in $]", "dict(x=$)", "''[$:]", "($,)",
}

func nest(shape string, depth int) string {
	opening, closing, _ := strings.Cut(shape, "$")
	return "r = " + strings.Repeat(opening, depth) + "''" + strings.Repeat(closing, depth)
}

func TestOurLimitOnNestingIsMetBeforeTheParsers(t *testing.T) {
	var firstRefused []int
	for _, shape := range nestings {
		for depth := range 2 * maxNesting {
			source := nest(shape, depth)
			if _, err := new(syntax.FileOptions).Parse("", source, 0); err != nil {
				t.Fatalf("the parser refuses %s at depth %d: %v", shape, depth, err)
			}
			if _, err := Compile(source, newest); err != nil {
				firstRefused = append(firstRefused, depth)
				break
			}
		}
	}

	want := []int{49, 49, 49, 49, 49, 25, 49, 49, 49, 49, 25, 49, 17, 25, 49, 25}
	if !slices.Equal(firstRefused, want) {
		t.Errorf("the least depths that are refused are %v, want %v", firstRefused, want)
	}
}

func TestCompilingIsBounded(t *testing.T) {
	longtest.Slow(t)

	variables := numbered("x%d,", 4000)
	sources := []string{
		variables + "y = " + numbered("z%d,", 4000) + "0",
		"def f(" + variables + "): return " + strings.Repeat("lambda:", 45) + "[" + variables + "]",
		"def f():\n if 0:0" + strings.Repeat("\n elif 0:0", 4800),
		"[0 " + strings.Repeat("for x in y ", 4000) + "]",
		strings.Repeat("x", 24000) + "=" + strings.Repeat("y", 24000),
	}
	pieces := []string{"x=1\n", "x\n", "''.x\n", "'%99999999d'%1\n", "len()\n", `\"`, `"""\`, "(", "is ", "é"}
	for _, piece := range pieces {
		sources = append(sources, strings.Repeat(piece, MaxSourceBytes/len(piece)))
	}
	for _, shape := range nestings {
		sources = append(sources, nest(shape, (MaxSourceBytes-10)/(len(shape)-1)))
	}

	dense := strings.Repeat("1+1\n", MaxSourceBytes/4)
	y := yardstick{reference: func() { load(t, dense) }}
	for _, source := range sources {
		if len(source) > MaxSourceBytes {
			t.Fatalf("%.40q is too long to reach the parser", source)
		}
		y.check(t, source, 64<<20, func() {
			_, err := Compile(source, newest)
			if text := fmt.Sprint(err); len(text) > 8<<10 || strings.Contains(text, ErrInternal.Error()) {
				t.Fatalf("%.40q gave %.200s", source, text)
			}
		})
	}
}
