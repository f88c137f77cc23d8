package rules

import "testing"

func TestTheEndingOfAName(t *testing.T) {
	for name, want := range map[string]string{
		"erp@north":       "north",
		"@north":          "north",
		"erp@north-east":  "north-east",
		"erp@west@north":  "north",
		"north":           "",
		"erp@":            "",
		"erp@North":       "",
		"erp@north\n":     "",
		"ann@example.com": "",
	} {
		if got := EndingOf(name); got != want {
			t.Errorf("EndingOf(%q) = %q, want %q", name, got, want)
		}
	}
}
