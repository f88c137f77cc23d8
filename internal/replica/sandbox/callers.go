package sandbox

import (
	"crypto/ed25519"
	"crypto/sha256"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/register"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// callers knows who belongs to which organisation.
//
// A sandbox has no signatures, so the client id stands for the key: admin/NAME is an administrator of that organisation
// if there is one, and otherwise an administrator without one.
type callers struct {
	store    *merkle.Store
	register register.Register
	known    map[string]bool                // the organisations
	admins   map[string]deployment.Identity // by what follows "admin/"
}

func newCallers(store *merkle.Store) *callers {
	return &callers{
		store:    store,
		register: register.New(),
		known:    map[string]bool{},
		admins:   map[string]deployment.Identity{},
	}
}

// SetOrganisation creates an organisation unless it exists, and moves clients and administrators into it.
func (s *Sandbox) SetOrganisation(name string, clients []string) error {
	if err := rules.CheckNames(name); err != nil {
		return err
	}

	c := s.state.callers
	c.known[name] = true
	c.moveAdmin(name, name)
	for _, client := range clients {
		if label, ok := adminLabel(client); ok {
			c.moveAdmin(label, name)
			continue
		}

		delete(c.register.Managers, request.NameOf(client))
		c.store.ForceMark(register.OwnerKey(request.NameOf(client)), []byte(name))
	}
	return nil
}

// adminLabel returns the part of a client id that tells administrators apart, and reports whether the id is theirs.
func adminLabel(client string) (label string, ok bool) {
	name, rest, _ := strings.Cut(client, "/")
	return request.NameOf(rest), name == request.AdminClient
}

// admin identifies an administrator. One who is new gets a key that depends only on the label.
func (c *callers) admin(label string) deployment.Identity {
	if _, ok := c.admins[label]; !ok {
		seed := sha256.Sum256([]byte(label))
		key := ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey)
		c.admins[label] = deployment.Identity{Administrator: crypto.FormatPublicKey(key)}
	}
	return c.admins[label]
}

func (c *callers) moveAdmin(label, organisation string) {
	c.admins[label] = deployment.Identity{Organisation: organisation, Administrator: c.admin(label).Administrator}
}

// adopt takes over a cluster's organisations, and its administrators under their real client ids too.
func (c *callers) adopt(owners rules.Owners, admins []string) error {
	for _, name := range owners.Names() {
		c.known[name] = true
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
	if owner := c.register.OrganisationOf(name, c.store.Mark); c.known[owner] {
		return owner
	}
	return ""
}

// Signer implements deployment.Host.
func (c *callers) Signer(client string, _ uint64) deployment.Identity {
	if label, ok := adminLabel(client); ok {
		return c.admin(label)
	}
	return deployment.Identity{Organisation: c.OrganisationOf(request.NameOf(client))}
}
