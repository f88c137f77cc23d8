package auth

import "github.com/pbft-go/pbft/crypto"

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
