package founding

import (
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/config"
)

func TestOnlyAnOrganisationThatIsExpelledNeedNotConfirmAChange(t *testing.T) {
	from := assemble(t, namedFounders(t, "north", "south", "east", "west"), nil).Config
	rekey := func(c *config.Config) { c.Nodes[3].Key = "new" }
	for _, c := range []struct {
		edit               func(*config.Config)
		name, leaves, want string
	}{
		{rekey, "west=", "west", "change the key of replica 3"},
		{rekey, "coast=", "", "change the key of replica 3"},
		{rekey, "coast=", "west", ""},
		{func(c *config.Config) { c.Nodes[3].Port++ }, "west=", "", "move replica 3"},
		{func(c *config.Config) { c.Nodes = append(c.Nodes, config.Node{Key: "new"}) }, "west=4,", "", "add replica 4"},
		{func(c *config.Config) { c.Admins[3] = "new" }, "coast=new,", "", "change the administrators"},
	} {
		to := *from
		to.Nodes, to.Admins = slices.Clone(to.Nodes), slices.Clone(to.Admins)
		to.Organisations = strings.Replace(to.Organisations, "west=", c.name, 1)
		c.edit(&to)
		var want []string
		if c.want != "" {
			want = []string{"warning: north proposes to " + c.want + " on behalf of west: confirm this with west"}
		}
		if got := AuthorWarnings(from, &to, from.Admins[0], c.leaves); !slices.Equal(got, want) {
			t.Errorf("%s, revoking %q: got %q, want %q", c.name, c.leaves, got, want)
		}
	}
}

func TestAnOrganisationMustConfirmTheAdministratorThatItIsGiven(t *testing.T) {
	from := assemble(t, namedFounders(t, "north", "south", "east", "west"), nil).Config
	to := *from
	to.Organisations = strings.NewReplacer(from.Admins[0], from.Admins[3], from.Admins[3], from.Admins[0]).
		Replace(from.Organisations)

	want := []string{
		"warning: north proposes to move administrators between organisations on behalf of west: confirm this with west",
	}
	if got := AuthorWarnings(from, &to, from.Admins[0], ""); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	to.Organisations = strings.Replace(from.Organisations, "west=", "coast=", 1)
	if got := AuthorWarnings(from, &to, from.Admins[0], ""); len(got) > 0 {
		t.Errorf("a renaming moves nobody, but got %q", got)
	}
}
