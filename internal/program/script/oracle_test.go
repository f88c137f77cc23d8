package script

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.starlark.net/lib/json"
	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func oracleThread() *starlark.Thread {
	thread := &starlark.Thread{Print: func(*starlark.Thread, string) {}}
	thread.SetMaxExecutionSteps(testFuel)
	return thread
}

func oracleLoad(source string) (starlark.StringDict, error) {
	options := &syntax.FileOptions{While: true, Recursion: true}
	return starlark.ExecFileOptions(options, oracleThread(), "", source, starlark.StringDict{"json": json.Module})
}

// oracleCall is callMain for starlark-go.
func oracleCall(globals starlark.StringDict, args ...starlark.Value) (text string, err error) {
	defer func() {
		if recovered := recover(); recovered != nil {
			err = fmt.Errorf("panic: %v", recovered)
		}
	}()

	result, err := starlark.Call(oracleThread(), globals["main"], args, nil)
	if err != nil {
		return "", err
	}
	return result.String(), nil
}

var smallOperands = []string{
	"None", "True", "0", "1", "-2", "16", "9223372036854775807", "-9223372036854775808",
	`""`, `"a"`, `"aa"`, `" aB aaa\n"`, `"Ab1 C"`, `"-12"`, `"0x1F"`, `"é\u00a0\x01"`, `"é"[1:]`,
	`"%r=%X%%"`, `"%(a)s"`, `"%c"`, `"{}{{{!r}"`, `"{0}{a}"`, `'{"b":[1,null],"a":"\\n"}'`,
	"[]", "[3, 1, 2, 1]", `["b", "aa"]`, `[("k", 1), (None, 2)]`, `("a", 171)`, "()",
	"{}", `{"b": 1, "a": [2]}`, `{1: 2, True: 3, ("a", 171): 4}`, "range(5, -3, -2)", `"ab".elems()`, "len",
}

// additions matches the forms that starlark-go lacks entirely. The golden files cover them.
var additions = regexp.MustCompile(
	`\b(divmod|muldiv|pow|sum|hex|base64|copy|sort|isascii|[lr]just|zfill)\b|\.reverse|default=`)

// differences explains each way in which we may disagree with starlark-go. The patterns apply to a line of the form
// "STATEMENT with OPERANDS; ours: OUTCOME; theirs: OUTCOME".
var differences = map[string]string{
	"integers have 64 bits":                   `ours: error: the result does not fit`,
	"ord refuses a part of a character":       `ours: error: ord: the byte`,
	"a default covers input of any type":      `^r = json.decode\(a, b, \).*theirs: error: .*want string`,
	"JSON must be UTF-8":                      `ours: error: .* is not UTF-8`,
	"functions and views are not keys":        `ours: error: a (function|string.elems) cannot be the key`,
	"the specification slices no ranges":      `ours: error: .* sliced, not a range`,
	"the library may overlook an invalid key": `^r = a( in | not in |\.(get|pop)).* cannot be the key`,
	"elems is specified only as an iterable":  `ours: error: a string.elems (has no length|cannot be indexed)`,
	"the library's range overflows":           `range\(b, c, d\) with .*922337`,
	"the library allocates for every split":   `rsplit.*922337.*theirs: error: panic`,
	"lists and tuples have more methods":      `theirs: error: (list|tuple) has no .(count|index) `,
	"the library limits some ints":            `theirs: error: .*922337\d+ (out of range|too large)`,
	"the library strips spaces if given ''":   `strip\(b, \) with .*, ""; ours: \(`,
}

func outcome(text string, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	return text
}

// checkDigest compares a digest of results, error texts and fuel. It must be the same with every processor, and with
// every version of Go and of the parser.
func checkDigest(t *testing.T, digest []byte, want string) {
	t.Helper()
	if got := hex.EncodeToString(digest[:8]); got != want {
		t.Errorf("the frozen behaviour has changed: the digest is %s, want %s", got, want)
	}
}

func TestEveryFormAgreesWithStarlarkGo(t *testing.T) {
	explained := transform(slices.Sorted(maps.Values(differences)), regexp.MustCompile)

	// Each call makes its operands afresh, so that it may change them.
	prelude := "MAKE = [lambda: " + strings.Join(smallOperands, ", lambda: ") + "]\n" +
		"def main(*chosen): return form(*[MAKE[i]() for i in chosen])\n"

	digest := sha256.New()
	agreed := 0
	for _, f := range allForms() {
		source := prelude + strings.Replace(f.source(), "main", "form", 1)
		program := load(t, source)
		isAddition := additions.MatchString(f.statement)
		globals, err := oracleLoad(source)
		if err != nil && !isAddition {
			t.Fatal(err)
		}

		for operands := range combinations(smallOperands, f.arity, longtest.Pick(400, 5000)) {
			chosen := transform(operands, func(operand string) int { return slices.Index(smallOperands, operand) })
			ours, used, err := callMain(program, transform(chosen, func(i int) Value { return int64(i) })...)
			fmt.Fprintln(digest, outcome(ours, err), used)
			if errors.Is(err, ErrInternal) {
				t.Fatal(f.statement, operands, err)
			}
			if isAddition || errors.Is(err, ErrFuel) {
				continue
			}

			args := transform(chosen, func(i int) starlark.Value { return starlark.MakeInt(i) })
			theirs, theirErr := oracleCall(globals, args...)
			if ours == theirs {
				if err == nil {
					agreed++
				}
				continue
			}

			line := fmt.Sprintf("%s with %s; ours: %s; theirs: %s",
				f.statement, strings.Join(operands, ", "), outcome(ours, err), outcome(theirs, theirErr))
			if !slices.ContainsFunc(explained, func(r *regexp.Regexp) bool { return r.MatchString(line) }) {
				t.Error(line)
			}
		}
	}

	t.Logf("%d results agreed", agreed)
	checkDigest(t, digest.Sum(nil), longtest.Pick("d33800024d973f7d", "a9caa5f3cdfe0093"))
}

// grammar expands the capitals into integers, lists, strings, booleans and statements. The first three choices of each
// rule soon end the recursion. The marks « and » enclose a block, and ¶ begins a line.
var grammar = map[rune][]string{
	'I': {
		"i", "j", "3", "(I + I)", "(I - I)", "(I * I)", "(I // -2)", "(I % -3)", "(I ^ ~I)", "(I << 2 >> 1)", "len(L)",
		"L[-1]", "d.get(S, I)", "(I if B else I)", "g(I)", "g(b=I, a=I)", "g(*[I], **{'b': I})", "l.pop()", "h(I, *L)",
		"(lambda j, k=I: j + k + I)(I)", "h(I, k=I, z=I)", "max(L, key=g)", "S.find(S, I % 9 - 4)", "S.count(S)",
	},
	'L': {
		"l", "m", "[1, j]", "(L + L)", "L[I % 9 - 4:]", "L[I % 9 - 4:I % 9 - 6:-2]", "[I for i in L if B]", "d.values()",
		"[I for j in L for i in L]", "sorted(L, key=lambda i: I, reverse=B)", "[c() for c in [lambda: I for i in L]]",
		"list(range(I % 5, I % 20, 2))", "[I for i, j in zip(L, L)]",
	},
	'S': {
		"s", "'a'", "'b'", "str(I)", "(S + S)", "S[:I % 5]", "('%s%r' % (I, L))", "json.encode(d)", "S.join(d)",
		"'{} {x}'.format(L, x=S)", "S.replace(S, S, 2)", "S.title()",
	},
	'B': {"i < j", "s in d", "l == m", "(not B)", "(B and B)", "(B or B)", "I in L", "L < L", "S >= S"},
	'X': {
		"i = I", "j += I", "l += L", "m = L", "s = S", "d[S] = I", "m[0] -= I", "i, [j, l[I % 2]] = I, (I, I)",
		"m.append(I)", "d.pop(S, 0)", "d.popitem()", "d = {S: I for j in L}", "d |= {S: I, S: I}", "X¶X", "X¶X¶X",
		"d.update([(str(i), I) for i in range(12)])", "if B:«X»elif B:«X»else:«X»", "for s in d:«X»",
		"for i in L:«X¶if B: continue¶X¶if B: break»", "while j < 9:«j += 2¶X»", "if B: return i, l, d",
		"def k(i):«X¶return I»m = [k(I)]",
	},
}

type generator struct {
	strings.Builder
	random *rand.PCG
	indent int
}

func randomProgram(seed uint64) string {
	g := generator{random: rand.NewPCG(seed, 0)}
	g.expand("def f(i, j, l, m, s, d):«def g(a, b=2):«m[0] += a¶return b - m[0]»"+
		"h = lambda a, *b, k=1, **c: a + len(b) * k - len(c)¶X¶X¶X¶return i, j, l, m, s, d»"+
		"def main(): return f(1, 2, [5, 3, 4, 8], [7], 'c', {'a': 1})", 0)
	return g.String()
}

func (g *generator) expand(text string, depth int) {
	for _, r := range text {
		switch r {
		case '«':
			g.newLine(+1)
		case '¶':
			g.newLine(0)
		case '»':
			g.newLine(-1)
		case 'I', 'L', 'S', 'B', 'X':
			choices := grammar[r]
			if depth > 3 {
				choices = choices[:3]
			}
			g.expand(choices[g.random.Uint64()%uint64(len(choices))], depth+1)
		default:
			g.WriteRune(r)
		}
	}
}

func (g *generator) newLine(change int) {
	g.indent += change
	g.WriteString("\n" + strings.Repeat(" ", g.indent))
}

func TestRandomProgramsAgreeWithStarlarkGo(t *testing.T) {
	digest := sha256.New()
	finished := 0
	for seed := range longtest.Pick[uint64](600, 10_000) {
		source := randomProgram(seed)
		ours, used, err := callMain(load(t, source))
		fmt.Fprintln(digest, outcome(ours, err), used)
		if errors.Is(err, ErrFuel) || errors.Is(err, overflow.cause) {
			continue
		}

		globals, theirErr := oracleLoad(source)
		if theirErr != nil {
			t.Fatal(theirErr)
		}
		theirs, theirErr := oracleCall(globals)
		if ours != theirs || errors.Is(err, ErrInternal) {
			t.Fatalf("%s\nours: %s\ntheirs: %s", source, outcome(ours, err), outcome(theirs, theirErr))
		}
		if err == nil {
			finished++
		}
	}

	t.Logf("%d programs ran to their end", finished)
	checkDigest(t, digest.Sum(nil), longtest.Pick("f59ad30065d1e102", "fe85c77137310fd9"))
}
