package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/wire"
)

// Two replicas cannot establish a link if one of them has missed a change of keys or addresses, and a hello carries
// only the latest proof. A replica that has no link to a peer therefore also calls the peer's ProofService from time to
// time, and the two bring each other up to date. Neither end pins the other's key for this call: proofs carry their own
// signatures, and a key matters only when its holder is counted among a proof's senders.

// proofServerName is the TLS server name by which a caller asks for the ProofService. Under
// this name the handshake admits any key. Links are still checked against the configured keys.
const proofServerName = "proofs.pbft"

const (
	// exchangeFirst is how long a link may be missing before proofs are exchanged. The links
	// of a new epoch usually come up sooner.
	exchangeFirst = 250 * time.Millisecond
	// exchangeTimeout limits the duration of one exchange. A longer limit would be pointless, because the peer closes a
	// connection that has had no link for this long.
	exchangeTimeout = introduceTimeout
)

// errGap means that a peer sent proofs that this replica could not verify all the way to the latest one.
var errGap = errors.New("its proofs cannot be verified")

// gapWarning tells the operator what to do if no peer has the proofs that this replica lacks, which can happen because
// old data holds only the latest one. A faulty peer can also trigger the warning, so it asks the operator to
// check first.
const gapWarning = "a peer's proofs of later epochs cannot be verified. " +
	"If \"pbft status\" confirms that this replica stays behind, " +
	"start it with the file that \"pbft member list --file\" prints; if that does not help, " +
	"also move its data directory away, so that it rejoins"

// A party's next call waits restFactor times as long as its last one took, which limits it to a tenth of a core. The
// wait is at most maxRest, because a call may also have been held up by the disk.
const (
	restFactor = 9
	maxRest    = time.Second
)

// proofService implements ProofService on the peer port.
type proofService struct {
	t *Transport
	// turns holds a semaphore for each replica, and a last one for all other callers. The calls that wait for it are
	// bounded by the limits on connections, and end with their connection.
	turns []chan struct{}
}

// serveProofs registers the ProofService. The generated handler would decode a request before its turn.
func (t *Transport) serveProofs() {
	s := &proofService{t: t}
	for range len(t.peers) + 1 {
		s.turns = append(s.turns, make(chan struct{}, 1))
	}

	desc := pbftv1.ProofService_ServiceDesc
	desc.Methods = []grpc.MethodDesc{{
		MethodName: "ExchangeProofs",
		Handler: func(_ any, ctx context.Context, recv func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			return s.ExchangeProofs(ctx, recv)
		},
	}}
	t.server.RegisterService(&desc, nil)
}

// ExchangeProofs accepts the caller's proofs and, if the caller is a current or former replica, returns the proofs that
// it asks for.
func (s *proofService) ExchangeProofs(ctx context.Context, recv func(any) error) (any, error) {
	key, err := callerKey(ctx)
	if err != nil {
		return nil, status.Errorf(codes.Unauthenticated, "proofs are exchanged only between replicas with keys: %v", err)
	}

	var raw wire.Raw
	if err := recv(&raw); err != nil { // A caller that sends slowly must not hold the turn.
		return nil, err
	}
	if len(raw.Data) > maxIntroduction {
		return nil, status.Errorf(codes.ResourceExhausted,
			"the proofs have %d bytes, but the limit is %d: send them in pages", len(raw.Data), maxIntroduction)
	}

	turn := s.turns[s.t.ownerOf(key)]
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}

	began := time.Now()
	defer func() {
		rest := min(restFactor*time.Since(began), maxRest)
		time.AfterFunc(rest, func() { <-turn })
	}()
	return s.answer(ctx, key, raw.Data)
}

// answer decodes and answers a request from the holder of key, whose turn it must be.
func (s *proofService) answer(ctx context.Context, key crypto.PublicKey, request []byte) (any, error) {
	var in pbftv1.ExchangeProofsRequest
	if err := proto.Unmarshal(request, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	proofs, err := epochproof.Parse(in.GetProofs())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}

	s.t.conns.markKnown(remoteAddr(ctx))
	s.t.hear(key, in.GetEpoch(), proofs)

	c := s.t.o.Cluster.Cluster()
	out := &pbftv1.ExchangeProofsResponse{Epoch: c.Epoch()}
	if c.Knows(crypto.FormatPublicKey(key)) {
		out.Proofs, out.More = c.Chain().After(in.GetAfter()).Page()
	}
	return out, nil
}

// hear passes a peer's proofs to the keeper (Options.Cluster), and notifies the handler if they prove a later epoch.
func (t *Transport) hear(from crypto.PublicKey, epoch uint64, proofs epochproof.Chain) {
	t.o.Cluster.Hear(from, epoch, proofs)
	t.followKeeper()
}

// followKeeper notifies the handler if the keeper knows of an epoch later than the transport's.
func (t *Transport) followKeeper() {
	latest := t.o.Cluster.Cluster().Chain().Latest()
	if epochNumber(latest) > epochNumber(t.epoch.Load().start) {
		t.h.EpochBegan(latest)
	}
}

// exchangeWith exchanges proofs with the given replica whenever there is no link to it, until Stop is called. If this
// replica's chain has gaps, it starts by asking for the whole chain.
func (t *Transport) exchangeWith(index int) {
	wantAll := !t.o.Cluster.Cluster().Chain().Complete()
	for pause := exchangeFirst; wait.Sleep(t.ctx, pause); {
		if t.Linked(index) && !wantAll {
			pause = exchangeFirst
			continue
		}

		pause = min(2*pause, redialMost)
		for _, addr := range t.o.contacts(index) {
			err := t.exchange(addr, wantAll)
			if err == nil {
				wantAll = false
			}

			// A gap is not reported during the first attempts, because more peers may yet answer.
			lastingGap := errors.Is(err, errGap) && pause == redialMost
			switch {
			case lastingGap && !t.linkedToQuorum():
				t.gaps.warnIfLasting(t.log, gapWarning, "peer", index, "addr", addr, "epoch", t.provenEpoch())
			case err != nil && t.ctx.Err() == nil:
				t.log.Debug("could not exchange proofs", "peer", index, "addr", addr, "err", err)
			}
		}
	}
}

// contacts returns the addresses at which to exchange proofs with replica i.
func (o *Options) contacts(i int) (addrs []string) {
	if o.Addrs != nil && i < len(o.Addrs) {
		return o.peerAddrs(i)
	}
	for _, contact := range o.Cluster.Cluster().Contacts(i) {
		addrs = append(addrs, contact.PeerAddr)
	}
	return addrs
}

// Linked reports whether there is a link to a peer.
func (t *Transport) Linked(index int) bool {
	p := t.peerAt(index)
	return p != nil && p.link.Load() != nil
}

// linkedToQuorum reports whether a quorum works with this replica. If so, it is the peer with the strange proofs that
// has been left behind, for example by a restore.
func (t *Transport) linkedToQuorum() bool {
	voters := t.o.Cluster.Cluster().Voters()
	reachable := voters.Where(func(i int) bool { return i == int(t.self) || t.Linked(i) })
	return voters.Decide(reachable)
}

// exchange fetches the proofs that this replica lacks from whoever answers at an address, and
// then delivers a page of those that the other end lacks.
func (t *Transport) exchange(addr string, wantAll bool) error {
	anyKey := keys.Config(admitAnyKey)
	anyKey.ServerName = proofServerName
	anyKey.Certificates = []tls.Certificate{t.certificate}
	conn, err := t.newClient(addr, credentials.NewTLS(anyKey))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	ctx, cancel := context.WithTimeout(t.ctx, exchangeTimeout)
	defer cancel()
	x := &proofExchange{client: pbftv1.NewProofServiceClient(conn), ownEpoch: t.provenEpoch()}

	after := x.ownEpoch
	if wantAll {
		after = 0
	}
	proofs, err := epochproof.Collect(after, func(after uint64) ([][]byte, bool, error) {
		out, err := x.call(ctx, after, nil)
		return out.GetProofs(), out.GetMore(), err
	})
	if err != nil {
		return err
	}

	t.hear(x.key, x.peerEpoch, proofs)
	if epochNumber(proofs.Latest()) > t.provenEpoch() {
		return errGap
	}

	page, _ := t.o.Cluster.Cluster().Chain().After(x.peerEpoch).Page()
	if len(page) == 0 {
		return nil
	}
	if _, err := x.call(ctx, x.ownEpoch, page); err != nil {
		return err
	}
	t.hear(x.key, x.peerEpoch, nil)
	return nil
}

// A proofExchange is a series of calls to one ProofService.
type proofExchange struct {
	client   pbftv1.ProofServiceClient
	ownEpoch uint64

	key       crypto.PublicKey // key is the key that the other end authenticated with.
	peerEpoch uint64           // peerEpoch is the latest epoch that the other end claimed to know.
}

// call delivers some proofs, and asks for a page of those that follow the given epoch.
func (x *proofExchange) call(
	ctx context.Context, after uint64, deliver [][]byte,
) (*pbftv1.ExchangeProofsResponse, error) {
	var p grpcpeer.Peer
	in := &pbftv1.ExchangeProofsRequest{After: after, Epoch: x.ownEpoch, Proofs: deliver}
	out, err := x.client.ExchangeProofs(ctx, in, grpc.Peer(&p), grpc.WaitForReady(false),
		grpc.MaxCallRecvMsgSize(maxIntroduction))
	if err != nil {
		return nil, err
	}

	key, err := callerKey(grpcpeer.NewContext(ctx, &p))
	if err != nil {
		return nil, err
	}
	if x.key != nil && !x.key.Equal(key) { // gRPC may have reconnected between two calls.
		return nil, errors.New("the key at the other end changed during the exchange")
	}

	x.key = key
	x.peerEpoch = out.GetEpoch()
	return out, nil
}
