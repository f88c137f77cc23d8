//go:build !quick

package command

import (
	"strings"
	"testing"
)

func TestATypoGetsASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"inti demo --app kv": `unknown command "inti"; did you mean "init"?`,
		"recover finsh":      `did you mean "finish"?`,
		"finish":             `did you mean "recover finish"?`,
		"seal data/2 -i 2":   `did you mean "recover seal"?`,
		"restore f --from c": `did you mean "recover restore"?`,
		"-all":               `did you mean "--all"?`,
		"--datadir d":        `did you mean "--data-dir"?`,
		"init d --host a":    `did you mean "--hosts"?`,
	} {
		b := newTestbed(1, untilEnd)
		code := b.main(strings.Fields(line))
		if code != exitUsage || !strings.Contains(b.stderr.String(), want) {
			t.Errorf("%s: got exit code %d and %q, want 2 and %q", line, code, &b.stderr, want)
		}
	}
}

func TestConfigTakesItsFileAsAFlagOrAsAnArgument(t *testing.T) {
	t.Setenv("PBFT_CONFIG", "absent.yaml")
	for line, want := range map[string]int{
		"config FILE":               exitOK,
		"config -c FILE":            exitOK,
		"-c FILE config":            exitOK,
		"config --config=FILE":      exitOK,
		"config":                    exitUsage,
		"config -c other.yaml FILE": exitUsage,
	} {
		b := newTestbed(1, untilEnd)
		if code := b.main(strings.Fields(strings.ReplaceAll(line, "FILE", sample))); code != want {
			t.Errorf("%s: got exit code %d, want %d: %s", line, code, want, &b.stderr)
		}
	}
}
