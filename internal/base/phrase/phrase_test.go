package phrase_test

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"testing"
)

// pinned repeats every phrase. Do not change a line in order to reword a message: released programs keep the old words.
// Only the phrases of other people's packages may change, when those packages do.
var pinned = map[string]string{
	"MissingRight":   "the %s right is missing",
	"AddRight":       "; an administrator can add it with: pbft",
	"NoOrderedReads": "REQUEST_KIND_READ needs rules_version 7: see docs/upgrade.md",
	"KeysFull":       "IDEMPOTENCY_KEYS_FULL",
	"KeyChanged":     ": if its key has been changed",
	"RecoveryPage":   "docs/recovery.md",
	"SpeaksTLS":      "this port speaks TLS",

	"FailedRead":      "ERROR the application failed to answer this read",
	"ReadPrefix":      "ERROR pbft read: ",
	"ReadWrites":      "the operation would write",
	"ReadAgain":       "the batch is full",
	"ReadUnsupported": "the application does not tell reads from writes",

	"BatchFull":          "ERROR the values of this batch have 16777216 bytes already: ask again, under a new number",
	"BatchFullBeginning": "ERROR the values of this batch have ",
	"ListNeedsJSON": "ERROR a key in this list contains a space: upgrade the client, or send " +
		`{"op":"list","prefix":"PREFIX"}`,
	"Step": "ERROR steps[%d]",
	"TooManyExpiries": "too many keys are waiting to expire: their index may take only a quarter of max_state_bytes; " +
		"use shorter times, or have the administrators raise that setting",
	"TextCommands":   "put K V",
	"NeedsKey":       "ERROR the command needs a key: put",
	"UnknownCommand": "ERROR unknown command: put",
	"LongKey":        "ERROR the key has ",
	"UnknownField":   `ERROR field "%s": no operation`,
	"MisplacedField": `%s has no field "%s"`,

	"NoVoteYet":   "# no vote yet: ",
	"DiskNote":    "The data in %q is on the disk at %q.\n",
	"HaltNote":    "This replica halted after committing batch %d.\n",
	"RetiredNote": "This replica has no part in epoch %d, and the others know it.\n",

	"HadPasswords": "# imported with passwords",

	"GRPCTooLarge":  "larger than max",
	"GRPCNoService": "unknown service ",
	"GRPCNoMethod":  "unknown method ",
	"GRPCDialling":  "Error while dialing: ",
	"GRPCHandshake": "authentication handshake failed: ",
	"GRPCHungUp":    "authentication handshake failed: (EOF|unexpected EOF|read |write |context )",
	"TLSRefused":    "remote error: tls: ",
	"TLSAbsent":     "first record does not look like a TLS handshake",
	"PebbleFile":    `\bfile (\d+)\b`,
	"YAMLError":     `(?s)^yaml: (?:line (\d+): )?(.*)$`,
}

// The test evaluates the source, so that it also notices a phrase that has not been pinned.
func TestNoPhraseChanges(t *testing.T) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "phrase.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := new(types.Config).Check("phrase", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range pinned {
		c, ok := pkg.Scope().Lookup(name).(*types.Const)
		if !ok {
			t.Errorf("%s is gone, although released programs may search for it", name)
		} else if got := constant.StringVal(c.Val()); got != want {
			t.Errorf("%s is %q, but must stay %q", name, got, want)
		}
	}

	for _, name := range pkg.Scope().Names() {
		if pinned[name] == "" {
			t.Errorf("%s is not pinned: add it to this test", name)
		}
	}
}
