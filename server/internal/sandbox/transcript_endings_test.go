package sandbox

import (
	"strings"
	"testing"
)

func TestANameBelongsToTheOrganisationOfItsEnding(t *testing.T) {
	var out strings.Builder
	p := Player{Sandbox: New(), Out: &out}
	if err := p.Start("test.star", "def apply(op):\n    return 'of ' + pbft.organisation() + '.'\n", 2); err != nil {
		t.Fatal(err)
	}

	_, err := p.Play(strings.NewReader("org north\nerp@north: 1\nerp@coast: 2\nrename north nord\nerp@north: 3\n"))
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for line := range strings.Lines(out.String()) {
		if _, owner, ok := strings.Cut(line, "= of "); ok {
			got = append(got, strings.TrimSpace(owner))
		}
	}
	if want := "north. . nord."; strings.Join(got, " ") != want {
		t.Errorf("the organisations are %q, want %q:\n%s", got, want, &out)
	}
}
