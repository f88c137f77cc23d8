package script

import "testing"

func TestOnlyLanguageZeroCompilesAmbiguousIndentation(t *testing.T) {
	// Each body has the number of its first ambiguous line, or 0.
	for body, want := range map[string]int{
		"\tif x:\r\n\t\tf(1)\r\n\tf(2)\r\n":                   0,
		"\tif x:\n\t  f(1)\ndef g():\n  pass":                 0,
		"  f([\n\t1])\n\t# note\n\t\n  f('''\n\tx''')":        0,
		"  if x and \\\n\tx: f(1); f(2)\n  else: f(3)":        0,
		"  if x: \\\n    f(1)":                                0,
		"    if x:\n        f(1)\n\tf(2)":                     4,
		"    if x:\n\tf(1)":                                   3,
		"\twhile x:\n         f(1)":                           3,
		"    for y in x:\n        f(1)\n\t(f)(2)":             4,
		"    if x:\n        if x: f(1)\n\telse: f(2)":         4,
		"    if x:\n        if x: f(1)\n\telif x: f(2)":       4,
		"    if x: f(1)\n    elif x: f(2)\n    else:\n\tf(3)": 5,
		"  if x:\n    f(1)\n    \\\n  f(2)":                   5,
		"  if x:\n    f(1); \\\n  f(2)":                       4,
		"  if x: f(1); \\\n  f(2)":                            3,
		"  f(1)\n\\\n  f(2)":                                  4,
	} {
		source := "\ufeffdef f(x):\n" + body
		got := 0
		if found := Ambiguities(source); len(found) > 0 {
			got = found[0].Line
		}
		if got != want {
			t.Errorf("%q: the ambiguous line is %d, want %d", body, got, want)
		}

		if _, err := Compile(source, 0); err != nil {
			t.Errorf("%q in language 0: %v", body, err)
		}
		if _, err := Compile(source, 1); (err == nil) != (want == 0) {
			t.Errorf("%q in language 1: %v", body, err)
		}
	}
}
