package execution

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// PieceChecker verifies the pieces of a certified state, which must arrive in the order in which Reading returns
// them. It retains only their digests.
type PieceChecker struct {
	cluster crypto.ClusterID
	state   *message.State
	clients *clienttable.Table // an empty table, used only to decode and hash clients
	next    Piece              // the earliest piece that may come next
	buckets []crypto.Digest
	leaves  []crypto.Digest // the leaves of the clients so far
}

// NewPieceChecker returns a checker for state s of cluster c, which has the given client window.
func NewPieceChecker(c crypto.ClusterID, clientWindow int, s *message.State) (*PieceChecker, error) {
	cfg := &Config{Params: message.Params{Cluster: c, ClientWindow: clientWindow, MaxClients: 1}}
	if err := cfg.check(); err != nil {
		return nil, err
	}

	return &PieceChecker{
		cluster: c, state: s, clients: clienttable.New(clienttable.Config{Params: &cfg.Params}),
		buckets: make([]crypto.Digest, merkle.NumBuckets), next: Piece{Component: message.Application},
	}, nil
}

// Add checks the next piece. A corrupt piece may be detected only once its component is complete.
func (k *PieceChecker) Add(piece *Piece) error {
	// The first piece of a later component shows that the earlier ones are complete.
	for k.next.Component < piece.Component {
		if err := k.complete(); err != nil {
			return err
		}
	}

	if piece.Component != k.next.Component || piece.Index < k.next.Index || len(piece.Data) == 0 {
		return errors.New("a piece is empty or out of order")
	}
	k.next.Index = piece.Index + 1

	switch piece.Component {
	case message.Application:
		// Empty buckets are left out, and keep the zero digest.
		if piece.Index >= merkle.NumBuckets {
			return fmt.Errorf("a piece names bucket %d, but there are only %d buckets", piece.Index, merkle.NumBuckets)
		}
		d, err := merkle.PieceDigest(k.cluster, int(piece.Index), piece.Data)
		k.buckets[piece.Index] = d
		return err
	case message.Clients:
		if int(piece.Index) != len(k.leaves) {
			return fmt.Errorf("client %d comes after %d others", piece.Index, len(k.leaves))
		}
		c, err := k.clients.DecodePiece(piece.Data)
		if err == nil {
			k.leaves = append(k.leaves, c.Leaf())
		}
		return err
	default:
		_, err := parseFrontier(k.cluster, k.state.HistoryRoot, k.state.HistorySize, piece.Data)
		return err
	}
}

// complete verifies the pieces of the current component against the certified root, and moves on to the next component.
func (k *PieceChecker) complete() error {
	c := k.cluster
	what := "keys and values"
	got := crypto.Digest{}
	want := crypto.Digest{}

	switch k.next.Component {
	case message.Application:
		got = merkle.RootOf(c, k.buckets)
		want = k.state.AppRoot
	case message.Clients:
		what = "clients"
		got = c.MerkleRoot(k.leaves)
		want = k.state.ClientsRoot
	default:
		// Add has already verified the frontier, if there was one.
		if k.next.Index != 1 {
			return errors.New("the history's frontier is missing")
		}
	}

	if got != want {
		return fmt.Errorf("the %s hash to %s, but the certified digest is %s", what, got, want)
	}

	k.next = Piece{Component: k.next.Component + 1}
	return nil
}

// Done returns an error unless the pieces that were added make up the whole certified state.
func (k *PieceChecker) Done() error {
	for k.next.Component <= message.History {
		if err := k.complete(); err != nil {
			return err
		}
	}
	return nil
}
