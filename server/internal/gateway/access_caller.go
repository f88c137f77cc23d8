package gateway

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// If clients have keys, a caller proves its key either for a whole connection, with a TLS certificate, or for one call,
// with a token. That key determines what the caller may read. Submitted requests carry their own signatures.

// keyShown returns the key that the other end of a connection has proven, or nil.
func keyShown(c net.Conn) crypto.PublicKey {
	shown, ok := c.(interface{ PeerCertificates() []*x509.Certificate })
	if !ok {
		return nil
	}

	key, err := keys.KeyOf(shown.PeerCertificates())
	if err != nil {
		return nil // The caller is treated as anonymous.
	}
	return key
}

type callerKey struct{}

// withKey records that the caller has proven key.
func withKey(ctx context.Context, key crypto.PublicKey) context.Context {
	return context.WithValue(ctx, callerKey{}, key)
}

// callerOf returns the key that the caller has proven, or nil.
func callerOf(ctx context.Context) crypto.PublicKey {
	if key, ok := ctx.Value(callerKey{}).(crypto.PublicKey); ok {
		return key
	}
	if c := connOf(ctx); c != nil {
		return c.key
	}
	return nil
}

// statusRights are the rights that allow reading the status. A backup needs it to tell how recent its state is.
const statusRights = request.RightMetrics | request.RightBackup

// A principal identifies a caller and its rights at one moment.
type principal struct {
	key      crypto.PublicKey // key is nil if the caller has proven none.
	name     string           // name is empty for strangers, and for everyone if clients have no keys.
	rights   request.Rights
	operator bool // operator reports whether key is this replica's own.
}

// stranger reports whether the caller has no key, or a key that has no rights here and is not the replica's own.
func (c principal) stranger() bool { return c.rights == 0 && !c.operator }

// listed reports whether the caller's key is listed under admins.
func (c principal) listed() bool { return request.NameOf(c.name) == request.AdminClient }

// caller returns the principal that is making a call. Rights change, so the result must not be cached.
func (s *Server) caller(ctx context.Context) principal { return s.holderOf(callerOf(ctx)) }

// holderOf returns the principal for a proven key, which may be nil.
func (s *Server) holderOf(key crypto.PublicKey) principal {
	// If clients have no keys, callers cannot be told apart, and all of them have every right.
	if s.auth == nil {
		return principal{rights: request.AnyRight}
	}

	who := principal{key: key, operator: s.tls.isOwnKey(key)}
	who.name, who.rights = s.auth.Rights(key)

	// A key that has rights but no name belongs to an administrator who is listed in the configuration. Each administrator
	// gets a name, and therefore separate limits, so that none can crowd out the others.
	if who.name == "" && who.rights != 0 {
		who.name = request.AdminID(request.Key(key))
	}
	return who
}

// mayRead returns nil if the caller has the right to read.
func (s *Server) mayRead(ctx context.Context) error { return s.may(ctx, request.RightRead) }

// mayWatch returns nil if the caller has one of the rights for this replica's status or metrics. The replica's own
// key needs no grant for that, so that no administrator can lock an operator out.
func (s *Server) mayWatch(ctx context.Context, right request.Rights) error {
	if s.caller(ctx).operator {
		return nil
	}
	return s.may(ctx, right)
}

// mayFollow returns nil if the caller may read the configuration and its proofs. Besides known clients, that includes
// the key of any replica: every replica has this data anyway, and its operator needs it to keep a configuration file
// current. In all other respects, another replica's key is treated as a stranger's.
func (s *Server) mayFollow(ctx context.Context) error {
	return s.recheckCaller(ctx, func() error {
		if s.isReplica(s.caller(ctx)) {
			return nil
		}
		return s.mayNow(ctx, request.AnyRight)
	})
}

// isReplica reports whether a caller has the current key of this replica or of another one.
func (s *Server) isReplica(who principal) bool {
	if who.operator {
		return true
	}
	if who.key == nil {
		return false
	}

	line := crypto.FormatPublicKey(who.key)
	return slices.ContainsFunc(s.config().Nodes, func(n config.Node) bool { return !n.Removed && n.Key == line })
}

// may returns nil if the caller has at least one of the given rights.
func (s *Server) may(ctx context.Context, right request.Rights) error {
	return s.recheckCaller(ctx, func() error { return s.mayNow(ctx, right) })
}

// mayNow is like may, but uses the replica's current state, which may lag, without catching up first.
func (s *Server) mayNow(ctx context.Context, right request.Rights) error {
	who := s.caller(ctx)
	if request.Allows(who.rights, right) {
		return nil
	}

	// The caller is refused. All that remains is to choose the error that names the right remedy.
	missing := "a grant is missing"
	if right != request.AnyRight {
		missing = request.Missing(right)
	}

	switch {
	case who.key == nil:
		return status.Errorf(codes.Unauthenticated, "%s: "+
			"show a key with \"curl --cert FILE\", or send a token from \"pbft token\"", missing)
	case who.rights == 0 && s.isReplica(who):
		return status.Errorf(codes.Unauthenticated, "%s: this needs a client's key; a replica's key "+
			"reads only the configuration, and the status and metrics of that replica", missing)
	case who.rights == 0:
		return status.Errorf(codes.Unauthenticated, "the key %s is not known here: it was revoked, removed or replaced, or "+
			"was never granted; an administrator can admit a new key with \"pbft grant\"", crypto.FormatPublicKey(who.key))
	}

	remedy := s.auth.Remedy(who.name, right)

	// The caller is a known client. The read right includes all the narrow ones, so it is offered as an alternative.
	if right&request.NarrowRights != 0 {
		right |= request.RightRead
	}
	return status.Errorf(codes.PermissionDenied, "%s: client %q has the rights %s, but this needs %s%s",
		missing, who.name, who.rights, strings.ReplaceAll(right.String(), ",", " or "), remedy)
}

// maySee returns nil if a client id is valid and the caller may see its outcomes. A caller may see its own outcomes,
// and needs the history right for anybody else's.
func (s *Server) maySee(ctx context.Context, client string) error {
	if err := api.CheckClient(client); err != nil {
		return err
	}
	return s.recheckCaller(ctx, func() error { return s.maySeeNow(ctx, client) })
}

// maySeeNow is like maySee, but assumes that the client id is valid and does not catch up first.
func (s *Server) maySeeNow(ctx context.Context, client string) error {
	if err := checkProxysID(client); err != nil {
		return err
	}
	if s.auth == nil {
		return nil
	}

	// A key that may open sessions under the id could receive these outcomes as replies anyway.
	key := callerOf(ctx)
	err := s.auth.Listens(key, client)
	if err == nil {
		return nil
	}

	// If the key is unknown, or was refused an id under its own name, the error above says what is wrong. Advice to
	// obtain the history right would mislead such a caller.
	name, rights := s.auth.Rights(key)
	unknownKey := rights == 0
	refusedOwnID := name == request.NameOf(client) && !request.Allows(rights, request.RightHistory)
	if key != nil && (unknownKey || refusedOwnID) {
		return status.Error(codes.Unauthenticated, err.Error())
	}

	return s.mayNow(ctx, request.RightHistory)
}

// mayCount returns nil if the caller may see which numbers a client id has used. Clients ask for those before they
// submit, so a refusal says why the caller may not use the id. They also learn in this way whether a name is their own,
// because only its key may ask about its request.RevocationID.
func (s *Server) mayCount(ctx context.Context, client string) error {
	if err := checkProxysID(client); err != nil {
		return err
	}

	// Neither case depends on rights: maySee refuses an invalid id, and admits everybody if there are no keys.
	if s.auth == nil || request.CheckClient(client) != nil {
		return s.maySee(ctx, client)
	}

	return s.recheckCaller(ctx, func() error {
		who := s.caller(ctx)
		if who.rights == 0 {
			return s.maySeeNow(ctx, client)
		}

		// A client may see the numbers under its own name even if it lacks the right to submit.
		_, err := s.auth.Speaks(who.key, client)
		if err == nil || who.name == request.NameOf(client) {
			return nil
		}

		// The history right covers the ids of others, except those for revocations. An answer about one of those would
		// make the caller believe that the name is its own.
		if request.Allows(who.rights, request.RightHistory) && !strings.HasSuffix(client, request.RevocationSuffix) {
			return nil
		}
		return status.Error(codes.PermissionDenied, err.Error())
	})
}

// owner returns the function for oneport.Options.Owner, or nil if clients have no keys. all is the port's limit on open
// connections.
func (s *Server) owner(all int) func(net.Conn) (string, int) {
	if s.auth == nil {
		return nil
	}
	return func(c net.Conn) (string, int) { return s.connQuota(s.holderOf(keyShown(c)), all) }
}

// connQuota returns the name under which a caller's connections are counted, and how many connections the caller may
// have. all is the limit for the whole port. Strangers share the empty name.
func (s *Server) connQuota(who principal, all int) (name string, most int) {
	// A name may have any number of processes, and a library needs a connection for each call in flight. It must only
	// leave most of the port to the others.
	share := max(all/4, 1)
	switch {
	case who.stranger():
		return "", min(share, maxStrangerConns)
	case who.name == "":
		// Of the callers without a name, only the holder of this replica's own key is not a stranger.
		return operatorName, min(share, operatorConns)
	}
	return who.name, share
}

const (
	// maxStrangerConns bounds the connections of all strangers together. Each takes about 60 KiB.
	maxStrangerConns = 1024
	// operatorConns bounds the connections with the replica's own key. They count under
	// operatorName, which no client can have.
	operatorConns = 16
	operatorName  = "/operator"
)

// claimConn attributes an accepted connection to a caller. A connection is first attributed by its TLS certificate, but
// that key may be granted or revoked later, or a call may prove a key with a token.
func (s *Server) claimConn(conn net.Conn, who principal) {
	if owned, ok := conn.(interface{ SetOwner(string, int) }); ok && s.auth != nil {
		owned.SetOwner(s.connQuota(who, s.maxOpen))
	}
}

// checkProxysID refuses a question about a client id that a proxy has given out. The proxy translates such an id, but a
// replica would find no request under it, and report an executed write as not executed.
func checkProxysID(client string) error {
	if err := request.CheckInCluster(client); err != nil {
		return api.Invalid("client", "%v", err)
	}
	return nil
}
