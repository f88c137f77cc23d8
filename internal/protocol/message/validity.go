package message

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Reserved reports whether a client ID belongs to the cluster itself. Only signed requests may use such an ID;
// otherwise any client could use up its request numbers.
func Reserved(id string) bool {
	name := request.NameOf(id)
	return id == request.AdminClient || (name == request.MemberClient && id != name)
}

// CheckGroup checks that a well-formed group is valid, but does not verify its signature. The signed argument says
// whether clients have keys. CheckGroup is a pure function, and is applied alike at admission, to relays and to
// batches, so all replicas agree on the validity of every batch.
func CheckGroup(g *request.GroupView, signed bool) error {
	if _, ok := g.Rejoin(); ok {
		return nil // The signature of a request to rejoin is verified when it is executed.
	}

	admin := false
	switch name := request.NameOf(g.Client); {
	case !signed && len(g.Signature) > crypto.SignatureSize:
		return fmt.Errorf("the group of client %q has a signature of %d bytes, but clients have no keys in this cluster",
			g.Client, len(g.Signature))
	case !signed && Reserved(string(g.Client)):
		return fmt.Errorf("client id %q is reserved for signed requests, and clients have no keys in this cluster", g.Client)
	case !signed: // The remaining cases concern clusters whose clients have keys.
	case len(g.Signature) != request.GroupSignatureSize:
		return fmt.Errorf("the group of client %q has a signature of %d bytes instead of %d: "+
			"clients must sign their requests in this cluster",
			g.Client, len(g.Signature), request.GroupSignatureSize)
	case string(name) == request.MemberClient:
		return fmt.Errorf("client %q is reserved for the replicas", g.Client)
	case string(name) == request.AdminClient:
		admin = true
	}

	// Only the form of an administrative request is checked here. Whether its signer has the right depends on the
	// state, which a lagging replica lacks, so execution decides that.
	var r request.Request
	for cur := g.Cursor(); cur.Next(&r); {
		switch {
		case r.Kind == request.KindOperation, r.Kind == request.KindRead:
		case r.Kind == request.KindConfig && admin:
			if _, err := request.ParseConfigOp(r.Op); err != nil {
				return fmt.Errorf("request %d of client %q: %w", r.Number, g.Client, err)
			}
		case r.Kind == request.KindConfig && signed:
			return fmt.Errorf("request %d of client %q changes the configuration, which only client %q may do",
				r.Number, g.Client, request.AdminClient)
		default:
			return fmt.Errorf("request %d of client %q is of kind %d, which clients may not send", r.Number, g.Client, r.Kind)
		}
	}
	return nil
}

// CheckGroup is like the function [CheckGroup], but also refuses programs and reads unless the cluster has them.
// Earlier versions of the rules do not have these, and all replicas must find the same groups invalid.
func (l Limits) CheckGroup(g *request.GroupView) error {
	if err := CheckGroup(g, l.Signed); err != nil {
		return err
	}
	if !l.Programs && request.HasProgram(g) {
		return rules.NoPrograms.Err()
	}
	if !l.OrderedReads && request.HasRead(g) {
		return rules.ErrNoOrderedReads
	}
	if !l.IdempotencyKeys && request.HasKey(g) {
		return rules.ErrNoKeys
	}
	return nil
}
