package tenancy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// terms holds what settings say about the organisations' own spaces.
type terms struct {
	names []string // the present organisations
	quota int      // the quota with which a space begins, or 0 if the organisations get none
	room  int      // what all quotas may add up to
}

func termsOf(settings []byte) (t terms) {
	values := rules.ValuesOf(settings)
	t.names = slices.DeleteFunc(rules.OwnersOf(settings).Names(), func(name string) bool { return name == rules.Leaving })

	if app := values["state_machine"]; rules.CanOwnSpaces(app) {
		limit, _ := rules.ParseQuota(values["max_state_bytes"]) // The settings are valid.
		t.room = rules.QuotaRoom(app, limit)
		t.quota, _ = rules.ParseQuota(values[rules.OwnSpacesName]) // It is 0 if it is absent.
	}
	return t
}

// PrefixOf returns the prefix of the space that an organisation gets.
func PrefixOf(organisation string) string { return organisation + "/" }

// withOwnSpace returns a list of spaces with that of an organisation added.
func withOwnSpace(list []protocol.Space, organisation string, quota int) []protocol.Space {
	s := protocol.Space{Prefix: PrefixOf(organisation), Endings: []string{organisation}, Quota: quota}
	i, _ := Search(list, s.Prefix)
	return slices.Insert(list, i, s)
}

// First returns the spaces with which a cluster begins, given the settings of its first batch. Settings with an epoch
// belong to an imported or recovered state, whose keys a first space would make read-only.
func First(settings []byte) (list []protocol.Space) {
	t := termsOf(settings)
	if t.quota == 0 || rules.ValuesOf(settings)["epoch"] != "" {
		return nil
	}

	for _, name := range t.names {
		list = withOwnSpace(list, name, min(t.quota, t.room/len(t.names)))
	}
	return list
}

// Granted maps each ending that has ever been part of a client's name to the organisation of those clients.
type Granted map[string]string

// Add notes a name that has been granted, even if it has since been revoked.
func (g Granted) Add(client, organisation string) {
	if ending := rules.EndingOf(client); ending != "" {
		g[ending] = organisation
	}
}

// Owner returns the organisation whose clients have an ending, or "" if that is none of the present ones.
func (g Granted) Owner(ending string, present rules.Owners) string {
	switch {
	case present.Has(ending):
		return ending
	case present.Has(g[ending]):
		return g[ending]
	}
	return ""
}

// A Change is a change of the settings, as far as it concerns the spaces.
type Change struct {
	was        rules.Owners
	successors map[string]string
	granted    Granted
	next       terms
}

// NewChange returns the change from one set of settings to another. granted describes the clients before the change.
func NewChange(before, after []byte, granted Granted) *Change {
	return &Change{
		was: rules.OwnersOf(before), successors: rules.Successors(before, after), granted: granted, next: termsOf(after),
	}
}

// Apply returns the spaces after the change. If a newcomer's space cannot be created, it returns an error beside the
// other spaces, because only an ordered change can be refused, and a recovery cannot.
func (c *Change) Apply(old []protocol.Space) (list []protocol.Space, err error) {
	for _, s := range old {
		list = append(list, c.Follow(s))
	}

	// A first space would make everybody else's keys read-only.
	if c.next.quota == 0 || len(list) == 0 {
		return list, nil
	}

	continuing := slices.Collect(maps.Values(c.successors))
	for _, name := range rules.Without(c.next.names, continuing) {
		if obstacle := obstacleTo(PrefixOf(name), list); obstacle != "" {
			err = cmp.Or(err, rules.NoSpaceForNewcomer.Err(name, PrefixOf(name), obstacle))
			continue
		}

		// A lack of room must not delay the replacement of a faulty organisation, and a later vote can cure it.
		list = withOwnSpace(list, name, max(min(c.next.quota, c.next.room-Quotas(list)), 0))
	}
	return list, err
}

// obstacleTo returns the reason why a space cannot be added to a list, or "".
func obstacleTo(prefix string, list []protocol.Space) string {
	if other, overlaps := Overlap(list, prefix); overlaps {
		return rules.PrefixTaken.With(other)
	}
	if len(list) >= rules.MaxSpaces {
		return rules.SpacesTaken.With(rules.MaxSpaces)
	}
	return ""
}

// Follow returns a space with the endings that stand for the same organisations after the change.
func (c *Change) Follow(s protocol.Space) protocol.Space {
	// Settings that name nobody leave the clients with their organisations too, and nobody else can grant their endings.
	if len(c.next.names) == 0 {
		return s
	}

	var kept, added []string
	for _, ending := range s.Endings {
		owner := c.granted.Owner(ending, c.was)
		successor := c.successors[owner]
		if successor == "" {
			continue
		}

		// A former name stays with its organisation only if a client has it. Otherwise, another one may take it.
		if ending == successor || c.granted[ending] == owner {
			kept = append(kept, ending)
		}
		if ending == owner && ending != successor {
			added = append(added, successor)
		}
	}

	// A space that has no room for another writer does without the new ending.
	room := request.MaxWriters - len(s.Writers) - len(kept)
	added = rules.Without(added, kept)
	s.Endings = slices.Compact(slices.Sorted(slices.Values(append(kept, added[:min(len(added), room)]...))))
	return s
}
