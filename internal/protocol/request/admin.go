package request

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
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
// The id "admin" itself remains open to all such keys, because old logs have their requests under it.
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

// MaxHolderPool is the number of client ids under the name "admin" beyond which holders of RightAdmin get no new ones
// while admin_quorum is 1. The rest are kept for the administrators.
const MaxHolderPool = 256

// CheckHolder returns an error if a group of a holder of RightAdmin could take numbers or client ids from the
// administrators. next is the next number of the group's id, and used is the number of ids under the name "admin". The
// verdict is part of version 3 of the rules, but the text is not.
//
// A holder may also use the id "admin", but only in small steps.
func (r AdminRules) CheckHolder(g *GroupView, next uint64, window, used int) error {
	id := string(g.Client)
	own := AdminID(Key(g.Signer()))
	switch {
	case id == AdminClient:
	case OwnerOf(id) != own:
		return fmt.Errorf("client %q belongs to the administrators: use %q", id, own)
	case next == 0 && !r.Separate() && used >= MaxHolderPool:
		return fmt.Errorf("client id %q is one too many: holders get no new ids once the name %q has %d; use the id %[2]q",
			id, AdminClient, MaxHolderPool)
	default:
		return nil
	}

	most := next + uint64(window/8)
	if next == 0 {
		most = MaxNumber / 2
	}

	var x Request
	for cur := g.Cursor(); cur.Next(&x); {
		if x.Number > most {
			return fmt.Errorf("number %d is too high: a holder may use client %q only up to %d; use %q", x.Number, id, most, own)
		}
	}
	return nil
}

// opRescue may precede any administrative operation, and gets an administrator its own client id even if the name
// "admin" has none left. It works under all versions of the rules, because a cluster needs such a request to raise its
// version.
const opRescue = 9

// Rescue returns an administrative operation with the prefix opRescue.
func Rescue(op []byte) []byte { return append([]byte{opRescue}, op...) }

// HasRescue reports whether a group has an operation from Rescue.
func (g *GroupView) HasRescue() bool {
	return g.hasOp(func(kind Kind, code byte) bool { return kind == KindConfig && code == opRescue })
}

// RevocationSuffix ends every RevocationID.
const RevocationSuffix = "/~revoke"

// RevocationID returns the client id under which a key revokes its own name. A thief can use up the numbers, ids and
// queues of the name, but the only thing that it can do under this id is to revoke the key.
func RevocationID(key Key, name string) string {
	return AdminID(sha256.Sum256(append(key[:], name...))) + RevocationSuffix
}

// CheckNotRevocationID returns an error if a client id has the form of a RevocationID. The client table keeps nothing
// under such an id, so its silence must not be reported as "not executed".
func CheckNotRevocationID(id string) error {
	if NameOf(id) != AdminClient || !strings.HasSuffix(id, RevocationSuffix) {
		return nil
	}
	return fmt.Errorf("%q is the id under which a key revokes itself, and such a request has neither a receipt nor an "+
		`outcome: "pbft audit" shows whether it was executed`, id)
}

// SelfRevocation reports whether a group is a single revocation under the RevocationID of its signer and the revoked
// name. If so, it returns that name and the request's number. The caller must check that the signer holds the name.
func (g *GroupView) SelfRevocation() (name string, number uint64, ok bool) {
	if g.Count != 1 || !bytes.HasSuffix(g.Client, []byte(RevocationSuffix)) {
		return "", 0, false
	}
	var r Request
	if cur := g.Cursor(); !cur.Next(&r) || r.Kind != KindConfig {
		return "", 0, false
	}
	x, err := ParseGrant(r.Op)
	return x.Name, r.Number, err == nil && x.Rights == 0 && string(g.Client) == RevocationID(Key(g.Signer()), x.Name)
}

// GrantsNarrowRights reports whether a group grants any of NarrowRights.
func (g *GroupView) GrantsNarrowRights() bool {
	return g.hasConfigOp(func(op *ConfigOp) bool { return op.Grant.Rights&NarrowRights != 0 })
}

func (g *GroupView) hasConfigOp(matches func(*ConfigOp) bool) bool {
	var r Request
	for cur := g.Cursor(); cur.Next(&r); {
		if r.Kind != KindConfig {
			continue
		}
		if op, _ := ParseConfigOp(r.Op); matches(&op) {
			return true
		}
	}
	return false
}

// A Quota holds the maximum number of client ids that an owner may have, and the number in use.
type Quota struct{ Most, Used int }

// Administration is what admission must know about the administrators.
type Administration struct {
	AdminRules
	InForce uint64           // the version of the rules in the current epoch
	Admins  []Key            // the administrators of the current epoch
	Quotas  map[string]Quota // each key's quota by its AdminID, if quotas are separate
}

// OnlyGrants reports whether a group consists solely of grants and revocations. That is all that a holder of
// RightAdmin may submit under the name "admin".
func (g *GroupView) OnlyGrants() bool {
	return !g.hasOp(func(kind Kind, code byte) bool {
		return kind != KindConfig || (code != opGrant && code != opRevoke && code != opCitingGrant)
	})
}

// HasVote reports whether a group approves or withdraws a proposal.
func (g *GroupView) HasVote() bool {
	return g.hasOp(func(kind Kind, code byte) bool {
		return kind == KindConfig && (code == opApprove || code == opWithdraw)
	})
}

// hasOp reports whether any request in the group matches, given its kind and the first byte of its operation. After
// opRescue, it also tries the operation that follows. It skips notes.
func (g *GroupView) hasOp(matches func(kind Kind, code byte) bool) bool {
	var r Request
	for cur := g.Cursor(); cur.Next(&r); {
		first := codeOf(r.Op)
		if matches(r.Kind, first) || (first == opRescue && len(r.Op) > 1 && matches(r.Kind, codeOf(r.Op[1:]))) {
			return true
		}
	}
	return false
}

func codeOf(op []byte) byte {
	_, op = cutNote(op)
	if len(op) == 0 {
		return 0
	}
	return op[0]
}

// MisusesRescue reports whether a group has an operation from Rescue that must not be ordered before version 3 of the
// rules. Under those versions, only an administrator who can decide alone may use one.
func (g *GroupView) MisusesRescue(admins []Key, alone bool) bool {
	return string(NameOf(g.Client)) == AdminClient && g.HasRescue() &&
		(!alone || !slices.Contains(admins, Key(g.Signer())))
}
