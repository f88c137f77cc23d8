package pbftclient

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// AddOrganisation adds the replica and the administrator in a description from "pbftd describe", and raises
// admin_quorum to a quorum of the administrators. name may be empty if the description has one. If replaces is not
// empty, that organisation leaves in the same change, as with [RemoveOrganisation], and the newcomer takes its index.
func AddOrganisation(description []byte, name, replaces string) Edit {
	return Edit{ofReplica: replaces != "", apply: func(m *members, p *Plan) error {
		newcomer, err := readNewcomer(description, name, p.Before)
		if err == nil && replaces != "" {
			err = p.expel(m, replaces)
		}
		if err != nil {
			return err
		}

		// If a replica has been expelled, the newcomer's takes its index.
		next := p.After
		edit := AddReplica(newcomer.Node.Addr(), newcomer.Node.Key, newcomer.Node.PeerPort)
		if p.Replica >= 0 {
			edit = ReplaceReplica(p.Replica, newcomer.Node.Addr(), newcomer.Node.Key, newcomer.Node.PeerPort)
		}
		if err := edit.apply(m, p); err != nil {
			return err
		}

		next.Admins = append(next.Admins, newcomer.Admin)
		p.After.AdminQuorum = founding.FitQuorum(p.Before, p.After.Admins)
		return assign(next, rules.Owners{strconv.Itoa(p.Replica): newcomer.Name, newcomer.Admin: newcomer.Name})
	}}
}

// AddReplicaTo is like [AddReplica], but also assigns the replica to an existing organisation, so that
// [RemoveOrganisation] removes it too.
func AddReplicaTo(organisation, addr, key string, peerPort int) Edit {
	return Edit{apply: func(m *members, p *Plan) error {
		if owners := founding.Owners(p.Before); !owners.Has(organisation) {
			return invalidf("there is no organisation %q among %q", organisation, owners.Names())
		}
		if err := AddReplica(addr, key, peerPort).apply(m, p); err != nil {
			return err
		}
		return assign(p.After, rules.Owners{strconv.Itoa(p.Replica): organisation})
	}}
}

// readNewcomer returns the description of an organisation that has nothing in common with the members of c.
func readNewcomer(text []byte, name string, c *config.Config) (*founding.Description, error) {
	all, err := founding.Read("the file", text)
	if err != nil {
		return nil, markedError{error: err, mark: ErrInvalid}
	}
	all = founding.Merge(all)
	newcomer := all[0]
	newcomer.Name = cmp.Or(newcomer.Name, name)

	owners := founding.Owners(c)
	keys := slices.Clone(c.Admins)
	for _, n := range c.Nodes {
		keys = append(keys, n.Key)
	}

	switch {
	case len(all) > 1:
		return nil, invalidf("the file has %d descriptions: save the newcomer's alone", len(all))
	case newcomer.Name == "":
		return nil, invalidf("the description has no name: give the organisation one with --name")
	case name != "" && name != newcomer.Name:
		return nil, invalidf("the description is that of %q, not of %q", newcomer.Name, name)
	case owners.Has(newcomer.Name):
		return nil, invalidf("the cluster already has an organisation %q", newcomer.Name)
	case slices.Contains(keys, newcomer.Admin) || slices.Contains(keys, newcomer.Node.Key):
		return nil, invalidf("a key in the description already belongs to a member, but a newcomer needs its own")
	}
	if err := rules.CheckNames(newcomer.Name); err != nil {
		return nil, markedError{error: err, mark: ErrInvalid}
	}
	return newcomer, nil
}

// RemoveOrganisation removes an organisation's replicas and administrators, revokes its clients and those that they
// manage, and adjusts admin_quorum. Its approvals cease to count, and its open proposals become void.
//
// Several replicas leave in successive epochs, without further approval. [Client.AwaitEpoch] waits for all of them.
func RemoveOrganisation(name string) Edit {
	return Edit{ofReplica: true, apply: func(m *members, p *Plan) error {
		if err := p.expel(m, name); err != nil {
			return err
		}
		p.After.AdminQuorum = founding.FitQuorum(p.Before, p.After.Admins)

		owners := founding.Owners(p.Before)
		staying := slices.DeleteFunc(slices.Clone(m.Voters), func(i int) bool { return owners[strconv.Itoa(i)] == name })
		switch {
		case p.Replica < 0:
			return nil
		case len(staying) < 3:
			return fmt.Errorf("%d replicas would be left, and it takes 4 to tolerate a faulty one: add replicas first",
				len(staying))
		case len(staying) == 3:
			return fmt.Errorf("3 replicas would be left, and it takes 4 to tolerate a faulty one: "+
				"put another organisation in its place with \"pbft org add FILE --replace %s\"", name)
		}
		return RemoveReplica(p.Replica).apply(m, p)
	}}
}

// expel plans the removal of an organisation's administrators and clients. It sets p.Replica to the replica that the
// caller must remove or replace, and lists the others as rules.Leaving. That includes one without a vote, which could
// otherwise invalidate the proposal by getting its vote.
func (p *Plan) expel(m *members, name string) error {
	owners := founding.Owners(p.Before)
	if !owners.Has(name) {
		return invalidf("there is no organisation %q among %q; \"pbft org name\" names the members", name, owners.Names())
	}

	for i := range p.Before.Nodes {
		if owners[strconv.Itoa(i)] != name {
			continue
		}

		// A voter goes first, because it may have to be replaced. One that is down is the easiest to do without.
		goesFirst := p.Replica < 0 || (m.votes(i) && (!m.votes(p.Replica) || !m.status[i].takesPart()))
		leavesLater := i
		if goesFirst {
			leavesLater = p.Replica
			p.Replica = i
		}
		if leavesLater >= 0 {
			owners[strconv.Itoa(leavesLater)] = rules.Leaving
		}
	}

	p.After.Organisations = owners.String()
	p.After.Admins = slices.DeleteFunc(p.After.Admins, func(key string) bool { return owners[key] == name })
	p.note.Organisation = name
	return nil
}

// NameOrganisations assigns current members to organisations, and leaves the others as they are. Each entry has the
// form NAME=MEMBER,MEMBER, in which a member is the index of a replica or the key of an administrator.
func NameOrganisations(entries ...string) Edit {
	return Edit{apply: func(_ *members, p *Plan) error {
		var given config.Config
		if err := given.SetAgreed(rules.OrganisationsName, strings.Join(entries, " ")); err != nil {
			return markedError{error: err, mark: ErrInvalid}
		}
		return assign(p.After, rules.ParseOwners(given.Organisations))
	}}
}

// assign gives some members of c to organisations.
func assign(c *config.Config, some rules.Owners) error {
	all := founding.Owners(c)
	maps.Copy(all, some)
	c.Organisations = all.String()

	// Owners leaves out whatever is not a current member, so reading the result back reveals mistaken entries.
	kept := founding.Owners(c)
	for member := range some {
		if kept[member] == "" {
			return invalidf("%.24q is not a replica's index or an administrator's key in \"pbft member list\"", member)
		}
	}
	return nil
}

// describeClients says what a change means for the current clients. leaves is the organisation that it revokes, if any.
func describeClients(grants grantSource, from, to *config.Config, leaves string) []string {
	lines := founding.Revocation(leaves)
	added := rules.Without(to.Admins, from.Admins)
	owners := founding.Owners(to)
	renamed := founding.Renamed(from, to)
	stays := func(name string) bool { return owners.Has(name) || renamed[name] != "" || name == rules.Nobody }
	gone := slices.DeleteFunc(founding.Owners(from).Names(), stays)

	for _, name := range gone {
		if name != leaves {
			lines = slices.Insert(lines, 0, "warning: the clients of "+name+" are not revoked")
		}
	}
	abandoned := abandonedClients(from, to, leaves)
	if leaves == "" && len(added)+len(gone) == 0 && abandoned == nil {
		return nil
	}

	all, err := grants()
	if err != nil { // A holder can bring this about by granting all the time, so it must not prevent the change.
		return append(lines, unconfirmedClients)
	}

	list := func(what string, chosen func(GrantInfo) bool) {
		lines = append(lines, listClients(what, all, chosen)...)
	}

	revoked := func(g GrantInfo) bool { return leaves != "" && g.Organisation == leaves }
	list("  at present, these are", revoked)
	list("warning: these clients keep their rights, and may belong to the organisation that goes", func(g GrantInfo) bool {
		return len(gone) > 0 && !revoked(g) && !stays(g.Organisation)
	})
	list("warning: the keys of these clients become administrators", func(g GrantInfo) bool {
		return slices.Contains(added, g.Key)
	})
	if abandoned != nil {
		list("warning: an administrator who goes could grant these clients alone, and they keep their rights", abandoned)
	}
	return lines
}

const unconfirmedClients = "warning: the replicas have not confirmed the current clients, so they were not checked"

// listClients returns a line that lists the chosen clients among those that have rights, unless there are none.
func listClients(what string, all []GrantInfo, chosen func(GrantInfo) bool) []string {
	var names []string
	for _, g := range all {
		if g.Rights != 0 && chosen(g) {
			names = append(names, quoteName(g.Name))
		}
	}
	if len(names) == 0 {
		return nil
	}

	if most := 20; len(names) > most {
		names = append(names[:most], fmt.Sprintf("and %d more in \"pbft grants\"", len(names)-most))
	}
	return []string{what + ": " + strings.Join(names, ", ")}
}

// describeOwner says which organisation a grant or a revocation concerns. now is as for describeGrant.
func describeOwner(g *Grant, owner string, now GrantInfo) []string {
	switch was := now.Organisation; {
	case g.Rights == 0 && was != "" && was != rules.Nobody:
		return []string{"  the name belongs to the organisation " + was}
	case g.Rights == 0 || owner == "":
		return nil
	case was != "" && was != owner:
		lines := []string{fmt.Sprintf("move the name and those that it manages from the organisation %s to %s", was, owner)}
		if rules.EndingOf(g.Name) == owner {
			lines = append(lines, fmt.Sprintf("warning: %s will answer for this name, even on its earlier receipts, and "+
				"the name's key can write wherever @%[1]s can: confirm this with %[1]s", owner))
		}
		return lines
	case owner == rules.Nobody:
		return []string{"assign the client to no organisation, so that removing one never revokes it"}
	}
	return []string{"assign the client to the organisation " + owner}
}
