package program_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/sandbox"
	"github.com/pbft-go/pbft/server/program"
)

// awkward is a program that calls a function with the operands whose indexes are in the operation. If the operation
// begins with "loop", it does so until the fuel runs out.
const awkward = `
CYCLE = []
CYCLE.append(CYCLE)
OPERANDS = [None, 0, -1, 9223372036854775807, CYCLE, "", "big/", "big/1", "k" * 1024, "é"[:1] * 100000, " " * 1000000]
def timer(key): pass
def apply(op):
    words = op.split()
    args = [OPERANDS[int(word)] for word in words[1:]]
    while words[0] == "loop":
        pbft.NAME(*args)
    return repr(pbft.NAME(*args))
`

const operands = 11

// eachCombination calls f for every function of the module and every list of operands.
func eachCombination(t *testing.T, language uint64, f func(box *sandbox.Sandbox, name, indexes string)) {
	for _, signature := range program.Signatures(language) {
		words := strings.Fields(strings.NewReplacer("(", " ", ")", "").Replace(signature))
		source := strings.ReplaceAll(awkward, "NAME", words[0])

		// No operand is a boolean. The other direction of a scan is covered by language 0.
		if last := len(words) - 1; words[last] == "reverse?" {
			words = words[:last]
			source = strings.ReplaceAll(source, "*args", "reverse = True, *args")
		}

		box := sandbox.New()
		box.AppVersion = language
		deploy(t, box, source)
		for i := range 100 {
			box.Store.Put(fmt.Append(nil, "big/", i), make([]byte, 100<<10))
		}

		var extend func(indexes string, missing int)
		extend = func(indexes string, missing int) {
			if missing == 0 {
				f(box, words[0], indexes)
				return
			}
			for i := range operands {
				extend(fmt.Sprint(indexes, " ", i), missing-1)
			}
		}
		extend("", len(words)-1)
	}
}

// The digests pin replicated behaviour. If one changes, the change needs a new version of the language.
func TestAwkwardOperandsGiveFrozenResultsWhetherReadOrOrdered(t *testing.T) {
	for language, want := range [program.Language + 1]string{
		"bbad6398795c4f297b4e12ba5a3f8d3a1d755f597a0e789bcd3a61784ce536d0",
		"4439557f90d5c2a473389365311053617b283fb35a2a49f3ceb2bc4158bc5b03",
		"96885437e107504c1d25a93f748ca3403e1246d933bb8e80ed373fb432377d02",
	} {
		if got := digestOfAwkwardCalls(t, uint64(language)); got != want {
			t.Errorf("the digest of language %d is %s, want %s", language, got, want)
		}
	}
}

func digestOfAwkwardCalls(t *testing.T, language uint64) string {
	digest := sha256.New()
	eachCombination(t, language, func(box *sandbox.Sandbox, name, indexes string) {
		calls, answered := box.TryRead(op("once" + indexes))
		ordered := !answered
		if ordered {
			calls = box.Submit(op("once" + indexes))
		}

		got := calls[len(calls)-1]
		fmt.Fprintln(digest, name, indexes, ordered, got.Fuel, got.Result)
		if strings.Contains(got.Result, "a bug") {
			t.Errorf("%s%s: %s", name, indexes, got.Result)
		}
		if ordered {
			return
		}

		calls = box.Submit(op("once" + indexes))
		if want := calls[len(calls)-1]; got.Result != want.Result || got.Fuel != want.Fuel {
			t.Errorf("%s%s: a read gives %.80q for %d, but an operation gives %.80q for %d",
				name, indexes, got.Result, got.Fuel, want.Result, want.Fuel)
		}
	})

	return hex.EncodeToString(digest.Sum(nil))
}

// allocatedBy returns the number of bytes that an operation allocates.
func allocatedBy(box *sandbox.Sandbox, text string) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	box.Submit(op(text))
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestFuelBoundsWhatTheModuleAllocates(t *testing.T) {
	longtest.Slow(t)
	for language := range uint64(program.Language + 1) {
		eachCombination(t, language, func(box *sandbox.Sandbox, name, indexes string) {
			if bytes := allocatedBy(box, "loop"+indexes); bytes > 2*program.CallFuel {
				t.Errorf("%s%s has allocated %d bytes", name, indexes, bytes)
			}
		})
	}
}

func TestDeletingPaysForWhatHasToBeUndone(t *testing.T) {
	box := deploy(t, sandbox.New(), "def apply(op): fail([pbft.delete(str(i)) for i in range(200)])")
	for i := range 200 {
		box.Store.Put(fmt.Append(nil, i), make([]byte, 100<<10))
	}

	if bytes := allocatedBy(box, ""); bytes > 2*program.CallFuel {
		t.Errorf("the call has allocated %d bytes", bytes)
	}
}

func TestVerifyTakesKeysAndSignaturesAsToolsPrintThem(t *testing.T) {
	box := deploy(t, sandbox.New(), `
def apply(op):
    key, message, signature = op.split("|||")
    return "%s %s" % (pbft.verify(key, message, signature), pbft.public_key(key))
`)
	check := func(key, message, signature, want string) {
		t.Helper()
		expect(t, box, key+"|||"+message+"|||"+signature, want)
	}
	spellings := func(data []byte) []string {
		text := base64.StdEncoding.EncodeToString(data)
		return []string{
			string(data), fmt.Sprintf("%x", data), fmt.Sprintf("%X\n", data), text, text[:20] + "\r\n" + text[20:] + "\n",
			base64.RawURLEncoding.EncodeToString(data),
		}
	}

	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public := private.Public().(ed25519.PublicKey)
	usual := crypto.FormatPublicKey(public)
	file := "-----BEGIN PUBLIC KEY-----\r\n" + usual + "\r\n-----END PUBLIC KEY-----\r\n"

	for _, key := range append(spellings(public), usual, file) {
		for _, signature := range spellings(ed25519.Sign(private, []byte("deed"))) {
			check(key, "deed", signature, "True "+usual)
			check(key, "deed\n", signature, "False "+usual)
			check(key, "deed", signature[1:], "False "+usual)
			check(key[2:], "deed", signature, "False None")
		}
	}

	// A missing message must not pass for an empty one.
	signed := ed25519.Sign(private, nil)
	source := fmt.Sprintf(`def apply(op): return [pbft.verify("%x", m, "%x") for m in ["", None]]`, public, signed)
	expect(t, deploy(t, sandbox.New(), source), "", "[true,false]")

	// With the neutral point as the key, this signature satisfies the equation for every message.
	neutral := "01" + strings.Repeat("00", 31)
	check(neutral, "deed", neutral+strings.Repeat("00", 32), "False None")

	// No point has the coordinate 2. The one with 3 is valid, but not if the field's modulus is added to it.
	check("02"+strings.Repeat("00", 31), "", "", "False None")
	check("03"+strings.Repeat("00", 31), "", "", "False MCow")
	check("f0"+strings.Repeat("ff", 30)+"7f", "", "", "False None")
}

func TestOneCallCanDoWhatTheManualSays(t *testing.T) {
	box := sandbox.New()
	const record = `{"id":"LOT-00001234","product":"Paracetamol 500 mg tablets","owner":"north","status":"good",` +
		`"units":12000,"expires":"2031-01-31T12:00:00Z","version":1}`
	for i := range 2500 {
		box.Store.Put(fmt.Appendf(nil, "bid/%08d", i), []byte(record))
	}

	_, lots, _ := strings.Cut(manual(t, "programs.md"), "# lots.star\n")
	lots, _, _ = strings.Cut(lots, "```")
	if err := deploy(t, box, lots).SetOrganisation("north", []string{"north"}); err != nil {
		t.Fatal(err)
	}
	words := []string{"create"}
	for i := range 130 {
		words = append(words, fmt.Sprintf("LOT-%08d", i))
	}
	checkNearlyAllFuel(t, "lots.star", box.Submit(op(strings.Join(words, " ")))[0])

	for _, work := range []string{
		`len([pbft.put(k, json.encode(json.decode(pbft.get(k)))) for k in ["bid/%08d" % i for i in range(150)]])`,
		`[json.decode(v) for _, v in pbft.scan("bid/", limit = 250)]`,
		`len(pbft.scan("bid/"))`,
		`[pbft.verify("58" + "66" * 31, "message", "00" * 64) for i in range(20)]`,
		`pbft.put("large", "x" * 102400)`,
		`pbft.get("large")`,
	} {
		checkNearlyAllFuel(t, work, deploy(t, box, "def apply(op): return "+work).Submit(op(""))[0])
	}
}

// checkNearlyAllFuel keeps the manual's figures from being either too high or much too low.
func checkNearlyAllFuel(t *testing.T, work string, call sandbox.Call) {
	t.Helper()
	if call.Failed || call.Fuel < program.CallFuel*3/4 {
		t.Errorf("%s gives %.80s for %d units", work, call.Result, call.Fuel)
	}
}

func manual(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func TestTheManualListsEveryFunctionWithItsParameters(t *testing.T) {
	optional := strings.NewReplacer("=None", "?", "=False", "?", `=""`, "?", "default)", "default?)")
	listed := optional.Replace(manual(t, "reference/language.md"))
	for _, signature := range program.Signatures(program.Language) {
		if !strings.Contains(listed, "| `pbft."+signature+"` |") {
			t.Errorf("the table lacks pbft.%s", signature)
		}
	}
}
