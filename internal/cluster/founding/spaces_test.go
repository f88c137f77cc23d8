package founding

import (
	"bytes"
	"strings"
	"testing"
)

// settingsIn parses settings of the form KEY=VALUE that are separated by spaces.
func settingsIn(text string) map[string]string {
	settings := map[string]string{}
	for setting := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(setting, "=")
		settings[name] = value
	}
	return settings
}

func TestTheFoundersOfAStoreShareHalfOfItsRoom(t *testing.T) {
	all := namedFounders(t, "north", "south", "east", "west")
	for settings, want := range map[string]int{
		"state_machine=kv":                      128 << 20,
		"state_machine=etcd":                    48 << 20,
		"state_machine=kv max_state_bytes=4GiB": 512 << 20,
		"state_machine=kv own_spaces=256MiB":    256 << 20,
		"state_machine=till own_spaces=1MiB":    1 << 20,
		"state_machine=kv own_spaces=off":       0,
		"state_machine=kv rules_version=9":      0,
		"state_machine=log":                     0,
		"state_machine=till":                    0,
		"state_machine=program max_batch=256":   0,
	} {
		c := assemble(t, all, settingsIn(settings))
		if got := c.Config.OwnSpaces; got != want || bytes.Contains(c.File, []byte("own_spaces")) != (want > 0) {
			t.Errorf("with %s, each space has %d bytes, want %d:\n%s", settings, got, want, c.File)
		}
		if got := DescribeSpaces(c.Config); strings.Contains(got, "east/, north/, south/, west/") != (want > 0) {
			t.Errorf("with %s, the summary says %q", settings, got)
		}
	}
}

func TestFoundersGetNoSpacesThatCannotWork(t *testing.T) {
	all := namedFounders(t, "north", "south", "east", "west")
	for settings, want := range map[string]string{
		"state_machine=kv own_spaces=257MiB":               "leaves 268435456 bytes for each of 4",
		"state_machine=kv own_spaces=on":                   "or be the word off",
		"state_machine=kv own_spaces=1MiB rules_version=9": "own_spaces needs rules_version 10",
		"state_machine=log own_spaces=1MiB":                "would not enforce",
	} {
		_, err := Assemble(all, settingsIn(settings))
		wantError(t, settings, err, want)
	}
}

func TestFoundersWithoutNamesMustDeclineTheirSpaces(t *testing.T) {
	all := founders(t, 4)
	_, err := Assemble(all, settingsIn("state_machine=kv"))
	wantError(t, "no names", err, "with --name, or add --set own_spaces=off")

	for _, settings := range []string{"own_spaces=off", "rules_version=9"} {
		c := assemble(t, all, settingsIn("state_machine=kv "+settings))
		if got := DescribeSpaces(c.Config); !strings.Contains(got, "every client can change every key") {
			t.Errorf("with %s, the summary says %q, want it to say that nothing is protected", settings, got)
		}
	}
}
