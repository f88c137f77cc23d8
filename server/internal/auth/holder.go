package auth

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Holder returns the key to which a name is granted, or nil if the name is unknown or its grant was revoked.
func (a *Auth) Holder(name string) crypto.PublicKey {
	a.mu.RLock()
	defer a.mu.RUnlock()

	g := a.grants[name]
	if g.Rights == 0 {
		return nil
	}
	return g.Key[:]
}

// CheckHolder applies request.AdminRules.CheckHolder to a group of a holder of the admin right.
func (a *Auth) CheckHolder(g *request.GroupView, next uint64, window int) error {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.adminRules.CheckHolder(g, next, window, a.ids[request.AdminClient])
}
