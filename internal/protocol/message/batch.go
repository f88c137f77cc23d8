package message

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Header describes a batch. It does not include the view, so that a batch keeps its digest when a later view proposes
// it again.
type Header struct {
	Epoch      uint64
	N          uint64 // N is the sequence number.
	WallUS     int64  // WallUS is the proposer's clock, in microseconds since 1970.
	Count      uint32 // Count is the number of requests.
	Bytes      uint32 // Bytes is the length of the body.
	GroupsRoot crypto.Digest
}

// Append appends the header's canonical encoding to b.
func (h *Header) Append(b []byte) []byte {
	b = crypto.AppendU64(b, h.Epoch)
	b = crypto.AppendU64(b, h.N)
	b = crypto.AppendU64(b, uint64(h.WallUS))
	b = crypto.AppendU32(b, h.Count)
	b = crypto.AppendU32(b, h.Bytes)
	return append(b, h.GroupsRoot[:]...)
}

// ReadHeader decodes a header that was encoded by [Header.Append].
func ReadHeader(r *crypto.Reader) Header {
	return Header{
		Epoch:      r.U64(),
		N:          r.U64(),
		WallUS:     int64(r.U64()),
		Count:      r.U32(),
		Bytes:      r.U32(),
		GroupsRoot: r.Digest(),
	}
}

// Digest returns the batch digest, H(batch || header).
func (h *Header) Digest(c crypto.ClusterID) crypto.Digest {
	var buf [80]byte
	return c.Hash(crypto.TagBatch, h.Append(buf[:0]))
}

// Batch is a header together with its body. Batches come from [ParseBatch] or [NewBatch], which guarantee that the
// header matches the body and that every group is well-formed.
type Batch struct {
	Header Header
	Digest crypto.Digest
	Body   []byte
	Groups []request.GroupView // Groups lists the groups in order. They point into Body.
}

// Limits determines which batches are valid. The limits are part of the epoch's configuration.
type Limits struct {
	// MaxBatch is the maximum number of requests in a batch.
	MaxBatch int
	// MaxBatchBytes is the maximum size of the body, in bytes.
	MaxBatchBytes int
	// Signed is set if clients have keys and sign their groups.
	Signed bool
	// Past is set for a batch that has already been executed. Its groups are not passed to [CheckGroup], because its epoch
	// may have had different rules for clients.
	Past bool
	// Programs is set if the administrators can deploy programs.
	Programs bool
	// OrderedReads is set if requests can be ordered as reads.
	OrderedReads bool
	// IdempotencyKeys is set if operations can have idempotency keys.
	IdempotencyKeys bool
}

// MaxSignedGroups is the maximum number of groups in a batch when clients sign them. Verifying that many signatures
// takes about 30 ms.
const MaxSignedGroups = 1024

// ParseBatch decodes a received body and checks rules 5 and 6 for accepting a pre-prepare (protocol.md 3.3): the
// header matches the body, the root matches the groups as received, the sizes are within the limits, and every group is
// valid.
func ParseBatch(c crypto.ClusterID, lim Limits, h Header, body []byte) (*Batch, error) {
	if len(body) > lim.MaxBatchBytes {
		return nil, fmt.Errorf("batch %d has a body of %d bytes, which exceeds the limit of %d",
			h.N, len(body), lim.MaxBatchBytes)
	}
	if int(h.Bytes) != len(body) {
		return nil, fmt.Errorf("batch %d: the header says %d bytes, but the body has %d", h.N, h.Bytes, len(body))
	}

	groups, count, err := parseBody(body, lim)
	if err != nil {
		return nil, fmt.Errorf("batch %d: %w", h.N, err)
	}
	if count > lim.MaxBatch || count != int(h.Count) {
		return nil, fmt.Errorf("batch %d has %d requests, but its header says %d, and the limit is %d",
			h.N, count, h.Count, lim.MaxBatch)
	}

	// Replicas vote on the digest of the header alone. Only this root ties the body to it, so without the check they
	// could agree on a digest and yet execute different requests.
	if root := groupsRoot(c, groups); root != h.GroupsRoot {
		return nil, fmt.Errorf("batch %d: the groups hash to %s, but the header says %s", h.N, root, h.GroupsRoot)
	}
	return &Batch{Header: h, Digest: h.Digest(c), Body: body, Groups: groups}, nil
}

// minGroupBytes is the size of the smallest possible group in a body. The terms are its length, a one-letter client ID,
// the session, the request count, one empty request, an empty signature and the origin.
const minGroupBytes = 4 + 5 + 8 + 4 + 25 + 4 + 2

// parseBody splits a body into its groups, which point into it, and counts their requests.
func parseBody(body []byte, lim Limits) (groups []request.GroupView, count int, err error) {
	// The number of groups is the sender's claim, so it is checked before any memory is allocated for it.
	r := crypto.NewReader(body)
	claimed := r.U32()
	if uint64(claimed)*minGroupBytes > uint64(len(body)) {
		return nil, 0, fmt.Errorf("%d groups do not fit into %d bytes", claimed, len(body))
	}
	if lim.Signed && claimed > MaxSignedGroups {
		return nil, 0, fmt.Errorf("there are %d signed groups, which exceeds the limit of %d", claimed, MaxSignedGroups)
	}

	groups = make([]request.GroupView, 0, claimed)
	for range claimed {
		raw := r.Bytes()
		if err := r.Err(); err != nil {
			return nil, 0, err
		}

		g, err := request.ParseGroup(raw)
		if err != nil {
			return nil, 0, err
		}
		if !lim.Past {
			if err := lim.CheckGroup(&g); err != nil {
				return nil, 0, err
			}
		}

		count += g.Count
		groups = append(groups, g)
	}
	return groups, count, r.Done()
}

// BodySize returns the size in bytes of a body that contains only g.
func BodySize(g *request.GroupView) int { return 4 + 4 + len(g.Raw) }

// NewBatch builds a batch from copies of the groups. It sets h.Count, h.Bytes and h.GroupsRoot.
func NewBatch(c crypto.ClusterID, h Header, groups []request.GroupView) *Batch {
	// The batch's groups will point into its body, so the body gets its full size at once and never moves.
	size := 4
	for i := range groups {
		size += 4 + len(groups[i].Raw)
	}
	b := &Batch{Body: make([]byte, 0, size), Groups: make([]request.GroupView, len(groups))}

	b.Body = crypto.AppendU32(b.Body, uint32(len(groups)))
	h.Count = 0
	for i := range groups {
		b.Body = crypto.AppendBytes(b.Body, groups[i].Raw)
		end := len(b.Body)
		b.Groups[i] = groups[i].Rebase(b.Body[end-len(groups[i].Raw) : end : end])
		h.Count += uint32(groups[i].Count)
	}

	h.Bytes = uint32(len(b.Body))
	h.GroupsRoot = groupsRoot(c, b.Groups)
	b.Header = h
	b.Digest = h.Digest(c)
	return b
}

// groupsRoot returns the root of the Merkle tree whose leaves are the groups' digests.
func groupsRoot(c crypto.ClusterID, groups []request.GroupView) crypto.Digest {
	leaves := make([]crypto.Digest, len(groups))
	var bodies [crypto.HashesAtOnce][]byte
	for first := 0; first < len(groups); first += len(bodies) {
		n := min(len(bodies), len(groups)-first)
		for i := range n {
			bodies[i] = groups[first+i].Raw
		}
		c.HashAll(crypto.TagGroup, leaves[first:], nil, bodies[:n])
	}

	return c.MerkleRoot(leaves)
}
