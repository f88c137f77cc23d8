package founding

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func namedFounders(t *testing.T, names ...string) (all []*Description) {
	t.Helper()
	for i, name := range names {
		d, err := Describe(name, config.Node{Host: "localhost", Port: 30000 + i}, keyOf(i), keyOf(100+i))
		if err != nil {
			t.Fatal(err)
		}
		read, err := Read(name, d.Text())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, read...)
	}
	return all
}

func TestANameCannotBeForged(t *testing.T) {
	for _, line := range []string{"name: south\n", ""} {
		_, err := Read("file", bytes.Replace(namedFounders(t, "north")[0].Text(), []byte("name: north\n"), []byte(line), 1))
		wantError(t, line, err, "signature")
	}
	for name, want := range map[string]string{"north": "both have the name", "n0r-th": "mistaken", "you": "mistaken"} {
		_, err := Assemble(namedFounders(t, "north", "ghost", "east", name), nil)
		wantError(t, name, err, want)
	}
	for _, name := range []string{"n\u043erth", "North", "a b", "a\n", "", "rnill", "m1ll", strings.Repeat("a", 33)} {
		if rules.CheckNames("mill", name) == nil {
			t.Errorf("%q was accepted beside mill", name)
		}
	}
}

func TestOnlyVersion3AcceptsNamesAndOnlyCanonicalOnes(t *testing.T) {
	c := assemble(t, namedFounders(t, "north", "south", "east", "west"), nil).Config
	values := c.Agreed()
	wantError(t, "version 2", rules.RefuseOwners(config.EncodeValues(c.Shared())),
		`the setting "organisations" is unknown to version 1 of the rules`)
	for _, text := range []string{"a=0,1 b=2", "", "a=4", "a=00", "a=-1", "a=0 b=0", "b=0 a=1", "a=0 a=1", "=0", "a"} {
		values[len(values)-1].Value = text
		if _, err := config.ParseShared(c.ClusterID, config.EncodeValues(values)); (err == nil) != (text == "a=0,1 b=2") {
			t.Errorf("%q: got the error %v", text, err)
		}
	}
}

func TestADifferenceShowsWhoGainsPower(t *testing.T) {
	from := assemble(t, namedFounders(t, "north", "south", "east", "west"), nil).Config
	if lines := Difference(from, from); len(lines) > 0 {
		t.Errorf("a founded cluster differs from itself: %q", lines)
	}
	unnamed := *from
	unnamed.Organisations = ""
	if got := strings.Join(Difference(&unnamed, from), "\n"); !strings.Contains(got, "upgrade them first") {
		t.Errorf("the first names come without a warning about earlier releases:\n%s", got)
	}
	keys, replica := from.Admins, from.Nodes[0].Key
	for _, c := range [][3]string{
		{"admin_quorum", "2", "warning: admin_quorum is 2, so fewer"},
		{"admins", strings.Join(append(slices.Clone(keys), replica), ","), "replica 0 is also an administrator's"},
		{"admins", strings.Join(keys[:3], ",") + "," + replica, "add the administrator " + replica + " (west)"},
		{"organisations", "north=" + strings.Join(keys[:3], ","), "north can make any change"},
		{"organisations", "north=" + strings.Join(keys[:2], ","), "north can block any change"},
		{"organisations", "north=0,1", "assign replica 1 (south) to north"},
		{"organisations", "vvest=3", `could be mistaken for "west"`},
		{"organisations", "", "assign replica 2 (east) to no organisation"},
	} {
		to := *from
		err := to.SetAgreed(c[0], c[1])
		if got := strings.Join(Difference(from, &to), "\n"); err != nil || !strings.Contains(got, c[2]) {
			t.Errorf("%s=%s (%v) is described without %q:\n%s", c[0], c[1], err, c[2], got)
		}
	}
}
