package request

import (
	"crypto/ed25519"
	"encoding/hex"
	"strings"
)

// A Key is a public key in a form that can be compared.
type Key = [ed25519.PublicKeySize]byte

// fingerprintSize is the number of bytes of a key that appear in its holder's client ids. Finding a second key with
// the same 80 bits is infeasible.
const fingerprintSize = 10

// AdminID returns the client id that belongs to the key of an administrator, or of a holder of
// RightAdmin. The ids that begin with it and a slash belong to that key as well.
func AdminID(key Key) string { return AdminClient + "/" + hex.EncodeToString(key[:fingerprintSize]) }

// OwnerOf returns the part of a client id that identifies its owner. For an id that belongs to a single
// administrator, this is that administrator's AdminID. For any other id, it is the name.
func OwnerOf(id string) string {
	name := NameOf(id)
	if name != AdminClient || id == name {
		return name
	}
	fingerprint := NameOf(id[len(name)+1:])
	if len(fingerprint) != 2*fingerprintSize || strings.Trim(fingerprint, "0123456789abcdef") != "" {
		return name
	}
	return id[:len(name)+1+len(fingerprint)]
}

// AdminRules determine which client ids under the name "admin" a key may use. Execution and admission share them, so
// that the two cannot disagree.
type AdminRules struct {
	Version uint64 // the version of the rules in the most recently ordered epoch
	Quorum  int    // the admin_quorum of that epoch
}

// Separate reports whether every key has its own quota of client ids, instead of sharing one.
func (r AdminRules) Separate() bool { return r.Quorum > 1 }

// Allow reports whether a key with RightAdmin may use the given client id under the name "admin".
//
// The id "admin" itself remains open to all such keys, because it is the only one that older programs use.
func (r AdminRules) Allow(key Key, id string) bool {
	switch owner := OwnerOf(id); {
	case r.Version == 0 || id == AdminClient:
		return true
	case owner == AdminClient:
		return !r.Separate()
	default:
		return owner == AdminID(key)
	}
}

// A Quota holds the maximum number of client ids that an owner may have, and the number in use.
type Quota struct{ Most, Used int }

// Administration is what admission must know about the administrators.
type Administration struct {
	AdminRules
	Admins []Key            // the administrators of the current epoch
	Quotas map[string]Quota // each key's quota by its AdminID, if quotas are separate
}

// OnlyGrants reports whether a group consists solely of grants and revocations. That is all that a holder of
// RightAdmin may submit under the name "admin".
func (g *GroupView) OnlyGrants() bool {
	return !g.hasOp(func(kind Kind, code byte) bool { return kind != KindConfig || code != opGrant && code != opRevoke })
}

// HasVote reports whether a group approves or withdraws a proposal.
func (g *GroupView) HasVote() bool {
	return g.hasOp(func(kind Kind, code byte) bool {
		return kind == KindConfig && (code == opApprove || code == opWithdraw)
	})
}

// hasOp reports whether any request in the group matches, given its kind and the first byte of its operation.
func (g *GroupView) hasOp(matches func(kind Kind, code byte) bool) bool {
	var r Request
	for cur := g.Cursor(); cur.Next(&r); {
		var code byte
		if len(r.Op) > 0 {
			code = r.Op[0]
		}
		if matches(r.Kind, code) {
			return true
		}
	}
	return false
}
