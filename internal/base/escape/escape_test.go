package escape

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestPrintableEscapesOnlyWhatCanMislead(t *testing.T) {
	for in, want := range map[string]string{
		"put colour green":        "put colour green",
		`C:\new "grün" 日本語 �`:     `C:\new "grün" 日本語 �`,
		"می\u200cخواهم":           "می\u200cخواهم",
		"a\nresult: OK\r\x1b[8mb": `a\nresult: OK\r\x1b[8mb`,
		"\t\x00\x7f\u009b":        `\t\x00\x7f\u009b`,
		"a\u202eb\u2066c\u2028d":  `a\u202eb\u2066c\u2028d`,
		"\x9b\xff\xe2\x80":        `\x9b\xff\xe2\x80`,
	} {
		if got := Printable(in); got != want {
			t.Errorf("Printable(%q) = %q, want %q", in, got, want)
		}
	}
}

func FuzzPrintable(f *testing.F) {
	f.Add("a\n\x1b[8m\u202e\xff")
	f.Fuzz(func(t *testing.T, in string) {
		out := Printable(in)
		dangerous := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) }
		if !utf8.ValidString(out) || strings.ContainsFunc(out, dangerous) || Printable(out) != out {
			t.Errorf("Printable(%q) = %q, which is unsafe or changes when it is escaped again", in, out)
		}
	})
}

func TestDoubleQuotesAreOnlyForTextThatNoShellExpands(t *testing.T) {
	for in, want := range map[string]bool{
		`C:\Users\Ann O'Neill\pbft.yaml`: true, `C:\Users\ANNONE~1`: true, "a & b": true,
		"$x": false, "%x%": false, "`x`": false, "!x": false, `a"b`: false, "a”b": false, `C:\`: false, `\\host`: false,
	} {
		if got := fitsDoubleQuotes(in); got != want {
			t.Errorf("fitsDoubleQuotes(%q) = %t, want %t", in, got, want)
		}
	}
}

func TestShellWordIsOneWord(t *testing.T) {
	for in, want := range map[string]string{
		"a/b-c.yaml": "a/b-c.yaml", "a b": "'a b'", "it's": `'it'\''s'`, "": "''", "$x": "'$x'",
	} {
		if got := ShellWord(in); got != want {
			t.Errorf("ShellWord(%q) = %s, want %s", in, got, want)
		}
	}
}

func TestEscapedJSONKeepsItsValue(t *testing.T) {
	const text = "grün\x1b\x7f\u009b\u202e\U000e0041"
	var b bytes.Buffer
	if err := json.NewEncoder(JSON(&b)).Encode(text); err != nil {
		t.Fatal(err)
	}
	var back string
	err := json.Unmarshal(b.Bytes(), &back)
	if line := strings.TrimSuffix(b.String(), "\n"); err != nil || back != text || Printable(line) != line {
		t.Errorf("%q decodes to %q with error %v, want printable JSON that decodes to the original", &b, back, err)
	}
}
