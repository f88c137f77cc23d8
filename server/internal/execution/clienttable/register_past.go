package clienttable

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// PastOwners says which organisation a client or an administrator belonged to when a batch was executed. Today's owner
// would not do, because names change hands. It is an index of the audit trail, which only ever grows, so it stays valid
// when the state is replaced. The zero value has seen no act.
type PastOwners struct {
	acts uint64
	from uint64 // from is the first batch on which the latest act has an effect, or 0 until the trail has begun.

	settings map[string]string // settings holds the latest values from which a renaming follows, by the trail's names.
	members  timeline[rules.Owners]
	clients  map[string]timeline[holding]
}

// A holding is what Register.OrganisationOf looks up for one name.
type holding struct{ owner, manager string }

// A timeline lists the values that something has had, oldest first.
type timeline[T any] []period[T]

type period[T any] struct {
	from  uint64
	value T
}

// at returns the value during batch n, or the zero value if that precedes the first one.
func (t timeline[T]) at(n uint64) (value T) {
	if i := sort.Search(len(t), func(i int) bool { return t[i].from > n }); i > 0 {
		value = t[i-1].value
	}
	return value
}

// Acts returns the number of acts that have been added.
func (p *PastOwners) Acts() uint64 { return p.acts }

// OfAdministrator returns the organisation of an administrator during batch n, or "" if there was none or is no record.
func (p *PastOwners) OfAdministrator(key request.Key, n uint64) string {
	return p.members.at(n)[crypto.FormatPublicKey(key[:])]
}

// OfClient is like OfAdministrator, for a client's name.
func (p *PastOwners) OfClient(name string, n uint64) string {
	if owner := p.ownerOf(name, n); p.members.at(n).Has(owner) {
		return owner
	}
	return ""
}

// ownerOf is like Register.OrganisationOf, as of batch n.
func (p *PastOwners) ownerOf(name string, n uint64) (owner string) {
	for i := 0; i < maxDelegations && name != ""; i++ {
		held := p.clients[name].at(n)
		owner = cmp.Or(held.owner, owner)
		name = held.manager
	}
	return owner
}

// Add takes the next act, which must have its final date.
func (p *PastOwners) Add(a request.Act) {
	p.acts++

	// A batch executes its operations before its administrative requests, and after the acts that happen outside any.
	switch a.Kind {
	case request.ActFounding, request.ActStart, request.ActSeal, request.ActRestore:
		p.from = max(p.from, a.Batch)
		p.changeSettings(a.Changes)
		return
	}
	if p.from == 0 { // The acts from before the trail are incomplete, and its opening repeats their effects.
		return
	}

	p.from = max(p.from, a.Batch+1)
	switch a.Kind {
	case request.ActChange:
		p.changeSettings(a.Changes)
	case request.ActStanding, request.ActGrant, request.ActRevoke:
		p.changeGrant(&a)
	}
}

func (p *PastOwners) changeGrant(a *request.Act) {
	after := map[string]string{}
	for _, d := range a.Changes {
		after[d.Name] = d.After
	}

	held := holding{owner: after["organisation"], manager: after["manager"]}
	if after["rights"] == "" { // A revoked name keeps its owner, because it may still manage others.
		held.owner = p.clients[a.Client].at(p.from).owner
	}
	p.hold(a.Client, held)
}

func (p *PastOwners) hold(name string, held holding) {
	if p.clients == nil {
		p.clients = map[string]timeline[holding]{}
	}
	if past := p.clients[name]; past.at(p.from) != held {
		p.clients[name] = append(past, period[holding]{from: p.from, value: held})
	}
}

// changeSettings follows a change of the settings. The trail does not list the clients that a renaming has moved.
func (p *PastOwners) changeSettings(changes []request.Difference) {
	if p.settings == nil {
		p.settings = map[string]string{}
	}

	before := p.encodeSettings()
	for _, d := range changes {
		switch {
		case d.Name == "admin":
			p.settings["admins["+d.Member()+"]"] = d.After
		case d.Name == rules.RulesVersionName, strings.HasSuffix(d.Name, "].key"),
			strings.HasPrefix(d.Name, rules.OrganisationsName+"."):
			p.settings[d.Name] = d.After
		}
	}
	maps.DeleteFunc(p.settings, func(_, value string) bool { return value == "" })
	after := p.encodeSettings()
	p.members = append(p.members, period[rules.Owners]{from: p.from, value: rules.OwnersOf(after)})

	// All owners are looked up first, because moving a manager moves its names.
	_, renamed := rules.Reassignments(before, after)
	moved := map[string]string{}
	for name := range p.clients {
		if owner := renamed[p.ownerOf(name, p.from)]; owner != "" {
			moved[name] = owner
		}
	}
	for name, owner := range moved {
		p.hold(name, holding{owner: owner, manager: p.clients[name].at(p.from).manager})
	}
}

// encodeSettings returns p.settings in the form of an epoch's settings.
func (p *PastOwners) encodeSettings() []byte {
	var values []config.Value
	var organisations []string
	for _, name := range slices.Sorted(maps.Keys(p.settings)) {
		if organisation, ok := strings.CutPrefix(name, rules.OrganisationsName+"."); ok {
			organisations = append(organisations, organisation+"="+p.settings[name])
		} else {
			values = append(values, config.Value{Name: name, Value: p.settings[name]})
		}
	}

	owners := config.Value{Name: rules.OrganisationsName, Value: strings.Join(organisations, " ")}
	return config.EncodeValues(append(values, owners))
}
