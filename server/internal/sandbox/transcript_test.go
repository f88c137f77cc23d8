package sandbox

import (
	"strings"
	"testing"
)

func play(t *testing.T, steps string) (output string) {
	t.Helper()
	const source = "def apply(op):\n  pbft.check_space(op, '')\n  pbft.put(op, '')\n  return hex.encode(op)\n"

	var out strings.Builder
	p := &Player{Sandbox: New(), Out: &out}
	if err := p.Start("hex.star", source, p.Sandbox.AppVersion); err != nil {
		t.Fatal(err)
	}

	verdict, err := p.Play(strings.NewReader(steps))
	if err != nil || len(verdict.Differences) > 0 {
		t.Errorf("%q gives the error %v and the differences %+v", steps, err, verdict.Differences)
	}
	return out.String()
}

func TestSavedOutputReplaysStepsWithInvisibleCharacters(t *testing.T) {
	for _, steps := range []string{
		"anna:\tshop",
		"anna: shop\t\"a\\b\"",
		"read\tanna: \"shop\t\\xff\"",
		"anna: a\u200bb\nstate\ta\u200b",
		"wait\t2s",
		"space\ta\u200b/\tanna\t4096\nanna: a\u200b/x",
	} {
		saved := play(t, steps)
		if strings.ContainsAny(saved, "\t\u200b") {
			t.Errorf("the output %q has invisible characters", saved)
		}
		if again := play(t, saved); again != saved {
			t.Errorf("the saved output\n%s\nreplays as\n%s", saved, again)
		}
	}
}
