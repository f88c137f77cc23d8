package sandbox

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// callers knows who belongs to which organisation.
//
// A sandbox has no signatures, so the client id stands for the key: admin/NAME is an administrator of that organisation
// if there is one, and otherwise an administrator without one.
type callers struct {
	store    *merkle.Store
	register clienttable.Register
	admins   map[string]deployment.Identity // by what follows "admin/"

	// labels holds, for each present organisation, what the system entries of its clients say. A sandbox has no list of
	// the clients, so it cannot rewrite their system entries when it renames an organisation.
	labels map[string]string

	// endings holds the label of the first organisation that has had each name. Clients with that ending stay its own.
	endings map[string]string
}

func newCallers(store *merkle.Store) *callers {
	return &callers{
		store:    store,
		register: clienttable.NewRegister(),
		labels:   map[string]string{},
		endings:  map[string]string{},
		admins:   map[string]deployment.Identity{},
	}
}

// SetOrganisation creates an organisation unless it exists, and moves clients and administrators into it. With the name
// rules.Nobody, it takes them out of their organisations.
func (s *Sandbox) SetOrganisation(name string, clients []string) error {
	c := s.state.callers
	if name == rules.Nobody {
		name = ""
	} else if err := c.create(name); err != nil {
		return err
	}

	for _, client := range clients {
		if label, ok := adminLabel(client); ok {
			c.moveAdmin(label, name)
			continue
		}

		delete(c.register.Managers, request.NameOf(client))
		c.store.ForceMark(clienttable.OwnerKey(request.NameOf(client)), []byte(cmp.Or(c.labels[name], rules.Nobody)))
	}
	return nil
}

// create adds an organisation unless it exists, and gives it the administrator admin/NAME.
func (c *callers) create(name string) error {
	if err := rules.CheckNames(name); err != nil {
		return err
	}

	if c.labels[name] == "" {
		c.ids().Follow(nil, []string{name})
		c.setLabel(name, "id "+c.ids().Of(name)) // No other organisation has had this label.
	}
	c.moveAdmin(name, name)
	return nil
}

// RenameOrganisation gives an organisation a name that is free. Its administrator becomes the client admin/NAME.
func (s *Sandbox) RenameOrganisation(old, name string) error {
	c := s.state.callers
	if c.labels[old] == "" {
		return rules.NoOrganisation.Err(old)
	}
	if c.labels[name] != "" {
		return fmt.Errorf("there is already an organisation %q; rename that one first", name)
	}
	if err := rules.CheckNames(name); err != nil {
		return err
	}

	c.ids().Follow(map[string]string{old: name}, []string{name})
	c.setLabel(name, c.labels[old])
	delete(c.labels, old)

	for label, admin := range c.admins { //maporder: each by itself
		if admin.Organisation == old {
			c.moveAdmin(label, name)
		}
	}

	// The key stays with the organisation, so whoever takes the old name needs another one.
	if admin := c.admins[old]; admin.Organisation == name {
		c.admins[name] = admin
		c.admins[old] = deployment.Identity{Administrator: keyFor(old + " after " + admin.Administrator)}
	}
	return nil
}

func (c *callers) setLabel(name, label string) {
	c.labels[name] = label
	c.endings[name] = cmp.Or(c.endings[name], label)
}

func (c *callers) ids() deployment.OrganisationIDs { return deployment.OrganisationIDs{Store: c.store} }

// adminLabel returns the part of a client id that tells administrators apart, and reports whether the id is theirs.
func adminLabel(client string) (label string, ok bool) {
	name, rest, _ := strings.Cut(client, "/")
	return request.NameOf(rest), name == request.AdminClient
}

// admin identifies an administrator. One who is new gets a key that depends only on the label.
func (c *callers) admin(label string) deployment.Identity {
	if _, ok := c.admins[label]; !ok {
		c.admins[label] = deployment.Identity{Administrator: keyFor(label)}
	}
	return c.admins[label]
}

func keyFor(label string) string {
	seed := sha256.Sum256([]byte(label))
	return crypto.FormatPublicKey(ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey))
}

func (c *callers) moveAdmin(label, organisation string) {
	c.admins[label] = deployment.Identity{Organisation: organisation, Administrator: c.admin(label).Administrator}
}

// adopt takes over a cluster's organisations, and its administrators under their real client ids too.
func (c *callers) adopt(owners rules.Owners, admins []string) error {
	for _, name := range owners.Names() {
		if name != rules.Leaving {
			c.setLabel(name, name)
		}
	}

	for _, text := range admins {
		key, err := crypto.ParsePublicKey(text)
		if err != nil {
			return err
		}

		identity := deployment.Identity{Organisation: owners[text], Administrator: text}
		label, _ := adminLabel(request.AdminID(request.Key(key)))
		c.admins[label] = identity
		c.admins[identity.Organisation] = identity
	}
	return nil
}

// OrganisationOf implements deployment.Host.
func (c *callers) OrganisationOf(name string) string {
	owner := cmp.Or(c.register.OrganisationOf(name, c.store.Mark), c.endings[rules.EndingOf(name)])
	for organisation, label := range c.labels { //maporder: at most one matches
		if label == owner {
			return organisation
		}
	}
	return ""
}

// Organisations implements deployment.Host.
func (c *callers) Organisations() []string { return slices.Sorted(maps.Keys(c.labels)) }

// OrganisationID implements deployment.Host.
func (c *callers) OrganisationID(name string) string { return c.ids().Of(name) }

// Signer implements deployment.Host.
func (c *callers) Signer(client string, _ uint64) deployment.Identity {
	if label, ok := adminLabel(client); ok {
		return c.admin(label)
	}
	return deployment.Identity{Organisation: c.OrganisationOf(request.NameOf(client))}
}
