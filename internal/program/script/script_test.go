package script

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
)

const testFuel = 4_000_000

var errRefused = errors.New("the host refuses")

var testModule = NewModule("host", Functions{
	"get(key, limit?)": func(t *Thread, args Args) Value {
		t.Pay(1, 1000)
		if args.Given(1) {
			return t.Dict(args.String(0), args.Int(1))
		}
		return t.List(args.String(0))
	},
	"refuse()": func(t *Thread, _ Args) Value {
		t.Fail(errRefused)
		return None
	},
	"crash()": func(t *Thread, _ Args) Value { return t.Host().(string) },
})

func load(t testing.TB, source string) *Program {
	t.Helper()
	return loadIn(t, 0, source)
}

const newest Language = 1

func loadIn(t testing.TB, language Language, source string) *Program {
	t.Helper()
	code, err := Compile(source, language, testModule)
	if err != nil {
		t.Fatalf("%.200s\n%v", source, err)
	}

	program, _, err := code.Load(Options{Fuel: MaxFuel})
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// callMain returns the repr of what the function main returns.
func callMain(program *Program, args ...Value) (text string, used int64, err error) {
	used, err = program.Run(Options{Fuel: testFuel}, func(t *Thread) {
		text = t.repr(t.Call(program.Function("main"), args...))
	})
	return text, used, err
}

func TestAPanicInTheHostIsPassedOn(t *testing.T) {
	for _, statement := range []string{"host.crash()", "print(1)", "return True"} {
		t.Run(statement, func(t *testing.T) {
			main := load(t, "def main(): "+statement).Function("main")
			defer func() {
				if recover() == nil {
					t.Error("the panic was swallowed")
				}
			}()

			_, _ = Run(Options{Fuel: testFuel, Print: func(string) { panic("in Print") }}, func(t *Thread) {
				if t.JSON(t.Call(main)) == "true" {
					panic("in the body")
				}
			})
		})
	}
}

func TestAPanicInTheEvaluatorOnlyFailsTheCall(t *testing.T) {
	_, _, err := callMain(load(t, `def main(x): return host.get("a"), len(x)`), (*list)(nil))

	var failed *Error
	if !errors.Is(err, ErrInternal) || !errors.As(err, &failed) || !strings.Contains(failed.Debug, "builtinLen") {
		t.Fatalf("got %#v", err)
	}
}

func TestAProgramCannotImitateTheErrorsOfItsHost(t *testing.T) {
	if _, _, err := callMain(load(t, "def main(): host.refuse()")); !errors.Is(err, errRefused) {
		t.Errorf("got %v", err)
	}

	for _, model := range []error{errRefused, ErrFuel, ErrInternal} {
		if _, _, err := callMain(load(t, "main = fail"), model.Error()); err == nil || errors.Is(err, model) {
			t.Errorf("imitating %q gave %v", model, err)
		}
	}
}

func TestALongErrorIsCutBetweenCharacters(t *testing.T) {
	_, _, err := callMain(load(t, `def main(): fail("é" * 5000)`))
	if want := strings.Repeat("é", 498) + "..."; fmt.Sprint(err) != want {
		t.Fatalf("got %v", err)
	}
}

func TestPrintingCostsTheSameWithoutAListener(t *testing.T) {
	main := load(t, `def main(): print("a", [1], sep="-")`).Function("main")
	body := func(t *Thread) { t.Call(main) }

	var printed string
	heard, _ := Run(Options{Fuel: testFuel, Print: func(text string) { printed = text }}, body)
	unheard, _ := Run(Options{Fuel: testFuel}, body)
	if printed != "a-[1]" || heard != unheard {
		t.Fatalf("printed %q for %d units, and nothing for %d", printed, heard, unheard)
	}
}

func TestEntryPointsCanBeInspected(t *testing.T) {
	program := load(t, "timer = 1\ndef apply(op, extra=1): pass")
	if program.Function("timer") != nil || program.Global("timer") == nil || program.Global("upgrade") != nil {
		t.Error("a variable, a function and a missing name were confused")
	}

	apply := program.Function("apply")
	got := fmt.Sprint(apply.Line(), transform([]int{0, 1, 2, 3}, apply.Accepts))
	if want := "2 [false true true false]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLineEndingsAndEncodings(t *testing.T) {
	text, _, err := callMain(load(t, "\ufeffdef main():\r\n\treturn \\\r\n'''a\r\nb'''"))
	if err != nil || text != `"a\nb"` {
		t.Errorf("a file from Windows gave %s, %v", text, err)
	}

	for _, source := range []string{"# \x00\nx = 1", "# \rx = 1", "x = '\xe9'", strings.Repeat("#", MaxSourceBytes+1)} {
		if _, err := Compile(source, 0); err == nil {
			t.Errorf("%.20q was accepted", source)
		}
	}
}

func TestConcurrentCallsCannotChangeWhatTheTopLevelMade(t *testing.T) {
	const source = "LIST = [3, 1, 2]\nDICT = {i: [i] for i in range(10)}"
	globals := load(t, source)
	operands := []Value{globals.Global("LIST"), globals.Global("DICT"), int64(1), tuple{tuple{"a", "b"}}}

	for _, f := range allForms() {
		program := load(t, f.source())
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() {
				for args := range combinations(operands, f.arity, 64) {
					_, _, _ = callMain(program, args...)
				}
			})
		}
		callers.Wait()

		if !reflect.DeepEqual(globals, load(t, source)) {
			t.Fatalf("%s changed a global value", f.statement)
		}
	}
}

func TestArithmeticFailsExactlyWhenItOverflows(t *testing.T) {
	edges := []int64{0, 1, -1, 2, -2, 3, -7, 1 << 32, -1 << 31, 1 << 62, math.MaxInt64, -math.MaxInt64, math.MinInt64}
	for expression, exact := range map[string]func(a, b, c *big.Rat) *big.Rat{
		"a + b":           func(a, b, _ *big.Rat) *big.Rat { return a.Add(a, b) },
		"a - b":           func(a, b, _ *big.Rat) *big.Rat { return a.Sub(a, b) },
		"a * b":           func(a, b, _ *big.Rat) *big.Rat { return a.Mul(a, b) },
		"a // c":          func(a, _, c *big.Rat) *big.Rat { return a.Quo(a, c) },
		"muldiv(a, b, c)": func(a, b, c *big.Rat) *big.Rat { return a.Quo(a.Mul(a, b), c) },
	} {
		program := load(t, "def main(a, b, c): return "+expression)
		for n := range combinations(edges, 3, math.MaxInt) {
			if n[2] == 0 {
				continue
			}
			fraction := exact(big.NewRat(n[0], 1), big.NewRat(n[1], 1), big.NewRat(n[2], 1))
			want := new(big.Int).Div(fraction.Num(), fraction.Denom())

			got, _, err := callMain(program, n[0], n[1], n[2])
			if (want.IsInt64() && got != want.String()) || (!want.IsInt64() && !errors.Is(err, overflow.cause)) {
				t.Fatalf("%s with %v gave %s, %v; want %v", expression, n, got, err, want)
			}
		}
	}
}

func BenchmarkBooking(b *testing.B) {
	main := load(b, `
def book(name, amount):
    account = json.decode('{"Balance":1000,"Reserved":0,"Lines":7,"Holds":0}')
    account["Balance"] += amount
    return json.encode(account), "line/%s/%d" % (name, account["Lines"])

def main(op):
    words = op.split(" ")
    return [book(name, int(words[3])) for name in words[1:3]]
`).Function("main")

	b.ReportAllocs()
	for b.Loop() {
		_, err := Run(Options{Fuel: testFuel}, func(t *Thread) { t.Call(main, "transfer north/anna south/ben 25") })
		if err != nil {
			b.Fatal(err)
		}
	}
}

// Dict returns a new dict, and pays for it. The arguments are keys and values in turn.
func (t *Thread) Dict(keysAndValues ...Value) Value {
	d := t.newDict()
	for pair := range slices.Chunk(keysAndValues, 2) {
		d.set(t, pair[0], pair[1])
	}
	return d
}
