package request

import (
	"slices"
	"strings"
)

// PendingID returns the client id under which a group is tracked while it is pending.
//
// Ordinary requests with the same client and number are interchangeable, since executing one closes the number. A
// request to rejoin closes no number, so each one gets an id of its own. Otherwise a faulty replica could make the
// backups wait for a request that the primary drops as a duplicate, and a faulty primary could make them forget a
// request by ordering a forgery.
func PendingID(g *GroupView) []byte {
	if _, rejoins := g.Rejoin(); !rejoins {
		return g.Client
	}
	return slices.Concat(g.Client, []byte{'/'}, g.Signed(), g.Signature)
}

// PendingOwner returns the name of the owner of a pending id. It reports false if the client is its own owner.
//
// All rejoin requests from one replica have the same owner. Otherwise a faulty replica could get any number of
// turns.
func PendingOwner(id string, signed bool) (name string, shared bool) {
	if rest, ok := strings.CutPrefix(id, MemberClient+"/"); ok {
		index, _, _ := strings.Cut(rest, "/")
		return MemberClient + "/" + index, true
	}
	if !signed {
		return "", false
	}
	return OwnerOf(id), true
}
