package execution

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// noParty stands for the organisation of a name that has none.
const noParty = -1

var modelEndings = []string{"north", "south", "east", "west", "coast", "hills", "lakes"}

// barLifted is what the model adds to the result of a grant that ends a bar.
const barLifted = ", and the bar is lifted"

// modelOutcomes are parts of the results that the steps must reach.
var modelOutcomes = []string{
	"granted", "revoked", "sealed", "epoch", "is blocked by", "has changed since", "more are left", barLifted,
	"renamed or removed", "can add only names", "only its administrators",
}

// An ownersModel runs random steps. It knows each organisation by its administrator's key, which no renaming changes.
type ownersModel struct {
	*league
	t       *testing.T
	random  *rand.Rand
	clients map[string]*knownName
	claimed map[string]bool // claimed holds the names that organisations have had under version 10.
	joined  int             // joined is the key of the latest administrator.
	drafts  []draft
	seen    map[string]int // seen counts the kinds of outcome, to show that the steps reach them.
}

type knownName struct {
	key, party  int
	own, barred bool
}

// A draft is a change of key that a faulty primary withholds.
type draft struct {
	by, key int
	name    string
	op      []byte
}

func TestEndingsSharesAndRightsHoldThroughRandomSteps(t *testing.T) {
	longtest.Slow(t)
	seen := map[string]int{}
	for seed := range uint64(longtest.Pick(6, 100)) {
		m := &ownersModel{
			league: newLeague(t, fourOrganisations(9+seed%3/2)), t: t, random: rand.New(rand.NewPCG(seed, 1)),
			clients: map[string]*knownName{}, claimed: map[string]bool{}, joined: ofWest, seen: seen,
		}
		m.twin = newHost(t, m.terms.config(), func() statemachine.StateMachine { return &echo{} })
		t.Logf("seed %d", seed)
		for range 150 {
			m.step()
		}
	}

	for _, outcome := range modelOutcomes {
		if seen[outcome] == 0 {
			t.Errorf("no step had the outcome %q", outcome)
		}
	}
}

func pickOne[T any](m *ownersModel, list []T) T { return list[m.random.IntN(len(list))] }

func (m *ownersModel) step() {
	rights := map[string]request.Rights{}
	for _, g := range m.Grants() {
		rights[g.Name] = g.Rights
	}
	shares := m.countShares()
	wasRaised := m.terms.version >= rules.OwnClientsSince
	for _, name := range m.terms.names {
		m.claimed[name] = m.claimed[name] || (wasRaised && name != "")
	}

	var result, asked string // asked is the name whose rights the step has spelled out.
	switch dice := m.random.IntN(20); {
	case dice < 8:
		asked, result = m.grantSome()
	case dice < 11:
		result = m.revokeSome()
	case dice < 14:
		result = m.rekeySome()
	case dice < 15:
		if name := m.someName(); m.clients[name] != nil {
			m.use(m.clients[name].key, fmt.Sprint(name, "/", m.random.IntN(4)))
		}
	default:
		result = m.changeTerms()
		shares = nil // A change may leave a share above its limit.
	}

	for _, g := range m.Grants() {
		if g.Name != asked && g.Rights&^rights[g.Name] != 0 {
			m.t.Fatalf("a right has grown unasked: %q had %s, and has %s", g.Name, rights[g.Name], g.Rights)
		}
	}
	if m.terms.version >= rules.OwnClientsSince {
		m.checkOwners()
		m.checkShares(shares)
	}
	for _, outcome := range modelOutcomes {
		m.seen[outcome] += strings.Count(result, outcome)
	}
	m.restartTwin()
}

// someName prefers the names that exist.
func (m *ownersModel) someName() string {
	if len(m.clients) > 0 && m.random.IntN(3) > 0 {
		return pickOne(m, slices.Sorted(maps.Keys(m.clients)))
	}
	if m.random.IntN(4) == 0 || (m.terms.version < rules.OwnClientsSince && m.random.IntN(4) > 0) {
		return fmt.Sprint("plain", m.random.IntN(6))
	}
	return pickOne(m, []string{"erp@", "web@", "desk@"}) + pickOne(m, modelEndings)
}

// someAgent returns the key of an administrator or a holder, and its organisation. It prefers that of a name.
func (m *ownersModel) someAgent(name string) (key, party int) {
	wanted := m.partyCalled(rules.EndingOf(name))
	if c := m.clients[name]; c != nil {
		wanted = c.party
	}

	var all, preferred [][2]int
	for _, i := range m.terms.admins() {
		all = append(all, [2]int{i, i})
	}
	for _, g := range m.Grants() {
		if g.Rights&request.RightAdmin != 0 {
			all = append(all, [2]int{m.clients[g.Name].key, m.clients[g.Name].party})
		}
	}
	for _, a := range all {
		if a[1] == wanted {
			preferred = append(preferred, a)
		}
	}
	if len(preferred) > 0 && m.random.IntN(3) > 0 {
		all = preferred
	}
	chosen := pickOne(m, all)
	return chosen[0], chosen[1]
}

func (m *ownersModel) partyCalled(name string) int {
	for i, other := range m.terms.names {
		if name != "" && name == other {
			return i
		}
	}
	return noParty
}

func (m *ownersModel) grantSome() (name, result string) {
	name = m.someName()
	by, party := m.someAgent(name)
	key := m.newKey()
	rights := pickOne(m, []request.Rights{request.RightQuery, maySubmit, maySubmit | mayGrant})
	g := grantFor(name, key, rights, uint32(1+m.random.IntN(25)))
	return name, m.submitGrant(by, party, name, key, g.AppendOp(nil))
}

// rekeySome drafts a new key with the name's present rights, and may submit the oldest draft. Under version 9, no
// draft is withheld, because the rules cannot tell.
func (m *ownersModel) rekeySome() string {
	name := m.someName()
	if info := m.DescribeName(name); info.Rights != 0 {
		by, _ := m.someAgent(name)
		key := m.newKey()
		g := grantFor(name, key, info.Rights, info.IDs)
		op := g.AppendCitingOp(nil, info.Revision)
		if m.terms.version < rules.OwnClientsSince {
			op = g.AppendOp(nil)
		}
		m.drafts = append(m.drafts, draft{by: by, key: key, name: name, op: op})
	}
	if len(m.drafts) == 0 || (m.terms.version >= rules.OwnClientsSince && m.random.IntN(2) == 0) {
		return ""
	}

	d := m.drafts[0]
	m.drafts = m.drafts[1:]
	party := d.by
	for _, c := range m.clients {
		if c.key == d.by {
			party = c.party
		}
	}
	return m.submitGrant(d.by, party, d.name, d.key, d.op)
}

// submitGrant passes a grant, and checks that whoever has made it was entitled to.
func (m *ownersModel) submitGrant(by, party int, name string, key int, op []byte) string {
	result, voted := m.pass(by, op)
	if result != "granted" {
		return result
	}

	c := m.clients[name]
	if c == nil {
		c = &knownName{party: party, own: m.claimed[rules.EndingOf(name)]}
		m.clients[name] = c
		if c.own && m.partyCalled(rules.EndingOf(name)) != party {
			m.t.Fatalf("an ending has two owners: key %d of organisation %d has created %q", by, party, name)
		}
	}

	_, isAdmin := m.terms.names[by]
	switch {
	case c.own && c.party != party:
		m.t.Fatalf("an ending has two owners: organisation %d has granted %q of organisation %d", party, name, c.party)
	case !voted && (c.barred || (isAdmin && !c.own)):
		m.t.Fatalf("%q was granted without the vote that it needs", name)
	case !c.own:
		// A name keeps its organisation while the settings omit all of them, and follows it once they are named again.
		organisation := m.OrganisationOf(name)
		if owner := m.partyCalled(organisation); owner != noParty || organisation == "" {
			c.party = owner
		}
	}
	if c.barred {
		result += barLifted
	}
	c.key = key
	c.barred = false
	return result
}

func (m *ownersModel) revokeSome() string {
	name := m.someName()
	by, party := m.someAgent(name)
	result, voted := m.pass(by, revocationOf(name))
	if c := m.clients[name]; result == "revoked" && c.own {
		if !voted && c.party != party {
			m.t.Fatalf("organisation %d has revoked %q without a vote", party, name)
		}
		c.barred = c.barred || voted
	}
	return result
}

// changeTerms renames, swaps, removes or adds organisations, and perhaps raises the rules, in a vote or in a seal.
func (m *ownersModel) changeTerms() string {
	next := m.terms
	first := pickOne(m, next.admins())
	second := pickOne(m, next.admins())
	free := slices.DeleteFunc(slices.Clone(modelEndings), func(name string) bool { return m.partyCalled(name) != noParty })
	free = append(free, fmt.Sprint("fresh", m.number))

	leaves := ""
	switch dice := m.random.IntN(8); {
	case next.names[first] == "": // The last change has omitted the names.
		for at, i := range next.admins() {
			next = next.with(map[int]string{i: modelEndings[(at+m.joined+dice/4)%len(modelEndings)]})
			if dice%2 == 0 {
				next.names[i] = fmt.Sprint("fresh", m.number, "-", at)
			}
		}
	case dice < 2:
		next = next.with(map[int]string{first: pickOne(m, free)})
	case dice < 3:
		next = next.with(map[int]string{first: next.names[second], second: next.names[first]})
	case dice < 5 && len(next.names) > 3:
		leaves = next.names[first]
		next = next.with(map[int]string{first: "-"})
		if second != first && dice == 4 {
			next.names[second] = leaves
		}
	case dice < 6 && len(next.names) < 6:
		m.joined++
		next = next.with(map[int]string{m.joined: pickOne(m, free)})
	case dice == 6 && next.version >= rules.OwnClientsSince && m.random.IntN(3) == 0:
		for _, i := range next.admins() {
			next = next.with(map[int]string{i: ""})
		}
	}

	if m.random.IntN(4) == 0 {
		next = next.raised()
	}
	if m.random.IntN(3) == 0 {
		return m.seal(next)
	}
	return m.amend(next, leaves)
}

func (m *ownersModel) checkOwners() {
	for name, c := range m.clients {
		if party := m.partyCalled(rules.EndingOf(name)); party != noParty && party != c.party {
			m.t.Fatalf("an ending has two owners: %q is of organisation %d, but its ending is of %d", name, c.party, party)
		}
	}
}

// countShares returns the client ids that each organisation has taken. Those of noParty are the common share.
func (m *ownersModel) countShares() map[int]int {
	shares := map[int]int{}
	for _, g := range m.Grants() {
		c := m.clients[g.Name]
		g.IDs = max(g.IDs, uint32(m.IDs()[g.Name]))
		switch {
		case !c.own || m.terms.names[c.party] == "":
			shares[noParty] += int(g.IDs)
		case g.Rights&request.RightAdmin != 0:
			shares[c.party] += int(g.IDs) + rules.HolderIDs
		default:
			shares[c.party] += int(g.IDs)
		}
	}
	return shares
}

func (m *ownersModel) checkShares(before map[int]int) {
	for _, g := range m.Grants() {
		if used := m.IDs()[g.Name]; g.Rights == 0 && int(g.IDs) > used {
			m.t.Fatalf("%q is revoked, and is charged for %d client ids, but has used %d", g.Name, g.IDs, used)
		}
	}

	if before == nil || m.terms.names[m.terms.admins()[0]] == "" {
		return
	}
	share := (m.terms.maxClients - AdminIDs) / (len(m.terms.names) + 1)
	for party, ids := range m.countShares() {
		if ids > share && ids > before[party] {
			m.t.Fatalf("a share is exceeded: organisation %d has grown to %d of %d client ids", party, ids, share)
		}
	}
}
