package script

import "testing"

func TestOnlyAReferenceToAModulesMemberCountsAsAUse(t *testing.T) {
	for source, want := range map[string]bool{
		"def apply(op):\n    pbft.check_space(op)\n":               true,
		"check = pbft.check_space\n":                               true,
		"def f():\n    while True:\n        pbft.check_space(1)\n": true,
		"# pbft.check_space(op)\n":                                 false,
		"x = 'pbft.check_space(op)'\n":                             false,
		"def apply(pbft):\n    pbft.check_space(1)\n":              false,
		"x = json.check_space\n":                                   false,
		"pbft.check_space(":                                        false,
		"":                                                         false,
	} {
		if got := Uses(source, "pbft", "check_space"); got != want {
			t.Errorf("%q uses it: %t, want %t", source, got, want)
		}
	}
}
