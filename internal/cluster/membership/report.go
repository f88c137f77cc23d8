package membership

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
)

// A claim is what one replica says about an epoch. It is well formed, but not necessarily true.
type claim struct {
	id       crypto.ClusterID
	epoch    uint64
	replicas []Replica
	keys     []crypto.PublicKey
	voters   []int

	// settings is nil before the cluster's first change. Until then each replica reports the
	// addresses in its own file, so they are not part of the claim.
	settings []byte

	// digest is equal for two claims if and only if they say the same thing.
	digest crypto.Digest
}

func readClaim(clusterID []byte, x *pbftv1.Configuration) (*claim, error) {
	if len(clusterID) != len(crypto.ClusterID{}) {
		return nil, fmt.Errorf("its cluster id must have %d bytes, got %d", len(crypto.ClusterID{}), len(clusterID))
	}

	cl := &claim{id: crypto.ClusterID(clusterID), epoch: x.GetEpoch(), settings: SettingsOf(x)}
	replicas, agreed, err := readSettings(cl.settings)
	if err != nil {
		return nil, err
	}
	cl.keys, err = publicKeys(cl.id, replicas)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(replicas, func(r Replica) bool { return r.Key != "" && r.Addr == "" }) {
		return nil, errors.New("one of its replicas has no address")
	}

	cl.replicas = replicas
	if first := config.DigestOf(cl.id, agreed); string(first[:]) == string(x.GetDigest()) {
		cl.settings = nil
	}

	b := crypto.AppendU64(nil, cl.epoch)
	for k, i := range x.GetMembers() {
		if i >= uint32(len(cl.keys)) || cl.keys[i] == nil || (k > 0 && i <= x.GetMembers()[k-1]) {
			return nil, fmt.Errorf("its list of voters has an unknown, repeated or misplaced replica %d", i)
		}
		cl.voters = append(cl.voters, int(i))
		b = crypto.AppendU32(b, i)
	}
	if len(cl.voters) == 0 {
		return nil, errors.New("its list of voters is empty")
	}

	for _, key := range cl.keys {
		b = crypto.AppendBytes(b, key)
	}
	cl.digest = cl.id.ValueDigest(crypto.AppendBytes(crypto.AppendBytes(b, x.GetDigest()), cl.settings))
	return cl, nil
}

// A Memo remembers the last configuration that was parsed. Correct replicas all send the same one, and checking its
// keys is most of the work of a search. A Memo is safe for concurrent use, and its zero value is ready to use.
type Memo struct {
	mu     sync.Mutex
	digest [sha256.Size]byte // digest is the hash of the message from which claim was parsed.
	claim  *claim
}

// readClaim is like the function of that name, but returns the same claim again for the same message.
func (m *Memo) readClaim(clusterID []byte, x *pbftv1.Configuration) (*claim, error) {
	encoded, err := proto.MarshalOptions{}.MarshalAppend(crypto.AppendBytes(nil, clusterID), x)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(encoded)

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.claim != nil && m.digest == sum {
		return m.claim, nil
	}

	cl, err := readClaim(clusterID, x)
	if err != nil {
		return nil, err
	}
	m.digest = sum
	m.claim = cl
	return cl, nil
}

// sameMembers reports whether a claim names the keys and the voters of an anchor.
func (cl *claim) sameMembers(a epochproof.Anchor) bool {
	sameKey := func(x, y crypto.PublicKey) bool { return string(x) == string(y) }
	return cl.id == a.Cluster && slices.Equal(cl.voters, a.Voters) && slices.EqualFunc(cl.keys, a.Keys, sameKey)
}

// believe returns the cluster as a claim describes it. A quorum of c's voters must have made that claim.
func (c *Cluster) believe(cl *claim) *Cluster {
	next := c.fork()
	next.vouched = true
	next.anchor.Epoch = cl.epoch
	next.anchor.Keys = cl.keys
	next.anchor.Voters = cl.voters
	next.anchor.Quorum = protocol.Quorum(len(cl.voters))

	if cl.settings != nil {
		next.record(cl.settings)
		return next
	}

	// The cluster has not changed since it began or was sealed, so the claim has only the addresses in one voter's file.
	replicas := slices.Clone(cl.replicas)
	for i, r := range replicas {
		if known, ok := c.lastSeen(i, r.Key); ok && r != (Replica{}) {
			replicas[i] = known
		}
	}

	next.first = replicas
	next.current = replicas
	next.settings = nil
	next.chain = nil
	return next
}

// WithoutID returns a copy of c whose id is marked as unknown, so that a Resolver takes the id from the replicas. A
// party whose file derives the id from the addresses needs this too, since the addresses may have changed since the
// cluster was created.
func (c *Cluster) WithoutID() *Cluster {
	next := *c
	next.unnamed = true
	return &next
}

// ID returns the id of the cluster. It reports false if the id is only a guess.
func (c *Cluster) ID() (id crypto.ClusterID, known bool) { return c.anchor.Cluster, !c.unnamed }

// Named returns the cluster with the given id, unless its id is known already.
func (c *Cluster) Named(id crypto.ClusterID) *Cluster {
	if !c.unnamed {
		return c
	}

	next := *c
	next.unnamed = false
	next.anchor.Cluster = id
	next.anchor.Settle = settle(id)
	next.anchor.Keys, _ = publicKeys(id, c.first) // These keys have been parsed before.
	return &next
}

// A report is the outcome of asking one endpoint for the configuration.
type report struct {
	response *pbftv1.GetConfigurationResponse // response is nil if the replica cannot answer.
	present  *claim                           // present is the replica's claim about its current epoch, or nil.
	err      error
	at       time.Time // at is when the call ended, whether with an answer or with an error.

	// id and proofs may be set despite an error, if the endpoint answered with an unexpected key. A refusal has an id.
	id     crypto.ClusterID
	proofs epochproof.Chain

	strangerClaim  *claim // strangerClaim is what the holder of an unexpected key claims, or nil.
	strangerDenied bool   // strangerDenied is set if the holder of that key has refused the client.
}

// fetch asks a replica for its configuration, and for the proofs of the epochs after the given one.
func (s *search) fetch(ctx context.Context, g grpc.ClientConnInterface, after uint64) (r report) {
	var last *pbftv1.GetConfigurationResponse
	proofs, err := epochproof.Collect(after, func(after uint64) (page [][]byte, more bool, err error) {
		last, err = pbftv1.NewConfigurationServiceClient(g).GetConfiguration(ctx,
			&pbftv1.GetConfigurationRequest{ProofsAfter: &after})
		return last.GetProofs(), last.GetMoreProofs(), err
	})
	if err != nil {
		r.err = err
		if r.denied() {
			r.id = askID(ctx, g)
		}
		return r
	}
	present, err := s.Memo.readClaim(last.GetClusterId(), last.GetPresent())
	if err != nil {
		return report{err: err}
	}
	last.Proofs = nil
	return report{response: last, present: present, id: present.id, proofs: proofs}
}

// denied reports whether the replica has refused the client's key.
func (r *report) denied() bool {
	code := status.Code(r.err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied
}

// HasOtherKey reports whether a call failed in the TLS handshake, which may mean that the endpoint has an unexpected
// key.
func HasOtherKey(err error) bool {
	return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), phrase.GRPCHandshake)
}

// Describe returns the text of an error from a call to a replica, without the wrapping that gRPC adds. The
// replica may have chosen the text, so Describe truncates it and turns it into a single printable line.
func Describe(err error) string {
	return escape.Printable(escape.Clip(unwrapped(err), maxDescription))
}

// maxDescription is the length at which Describe truncates a text, in bytes. No correct replica sends a longer one.
const maxDescription = 2048

func unwrapped(err error) string {
	s, ok := status.FromError(err)
	if !ok {
		return err.Error()
	}
	text := s.Message()
	// gRPC's messages look like this: connection error: desc = "transport: Error while dialing: dial tcp …"
	for _, wrapping := range []string{phrase.GRPCDialling, phrase.GRPCHandshake} {
		if _, inner, found := strings.Cut(text, wrapping); found {
			text = strings.TrimSuffix(inner, `"`)
		}
	}
	if strings.Contains(text, phrase.SpeaksTLS) {
		return phrase.SpeaksTLS + ", and only a current configuration file has the replica's key"
	}
	return text
}
