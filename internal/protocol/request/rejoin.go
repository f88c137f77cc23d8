package request

import (
	"strconv"

	"github.com/pbft-go/pbft/crypto"
)

// Rejoin is the request by which a replica that is new, or has lost its votes, asks for its next incarnation. That
// incarnation may vote from the next epoch on. The request travels in its own group under the client id member/INDEX,
// and is signed with the replica's key in the same way as a client's group. It needs no entry in the client table:
// each incarnation can be granted only once, so the request cannot take effect twice.
type Rejoin struct {
	Replica     int
	Incarnation uint32 // one more than the current incarnation, which is 0 for a new member
	Nonce       uint64 // see message.Incarnation
}

// Group returns the group that carries the request. sign must return a signature of GroupSignatureSize bytes.
func (r *Rejoin) Group(sign func(signed []byte) []byte) (GroupView, error) {
	g := Group{
		Client: MemberClient + "/" + strconv.Itoa(r.Replica), Session: r.Nonce,
		Requests: []Request{{Number: uint64(r.Incarnation), Kind: KindRejoin, ClientTime: NoClientTime}},
	}
	g.Signature = sign(g.AppendSigned(nil))
	return ParseGroup(g.Append(nil))
}

// Rejoin reports whether the group is a request to rejoin, and if so returns the request.
func (g *GroupView) Rejoin() (r Rejoin, ok bool) {
	const prefix = len(MemberClient) + 1
	if len(g.Client) <= prefix || string(g.Client[:prefix]) != MemberClient+"/" || g.Count != 1 ||
		len(g.Signature) != GroupSignatureSize {
		return r, false
	}
	i, err := strconv.ParseUint(string(g.Client[prefix:]), 10, 16)
	if err != nil || strconv.FormatUint(i, 10) != string(g.Client[prefix:]) {
		return r, false
	}
	var req Request
	for cur := g.Cursor(); cur.Next(&req); {
		ok = req.Kind == KindRejoin && len(req.Op) == 0 && len(req.ReplyURL) == 0 && req.Number > 0 && req.Number < 1<<32
	}
	return Rejoin{Replica: int(i), Incarnation: uint32(req.Number), Nonce: g.Session}, ok
}

// SignedBy reports whether the holder of a key has signed the group.
func (g *GroupView) SignedBy(c crypto.ClusterID, key crypto.PublicKey) bool {
	return string(g.Signer()) == string(key) && VerifyGroups(c, []GroupView{*g}) == nil
}
