package transport

import (
	"math"
	"reflect"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// The kinds of message are the field numbers of PeerMessage.
const (
	kindPrePrepare       = 1
	kindPrepare          = 2
	kindCommit           = 3
	kindCheckpoint       = 4
	kindViewChange       = 5
	kindNewView          = 6
	kindStatus           = 7
	kindRelay            = 8
	kindReply            = 9
	kindFetchBody        = 10
	kindBody             = 11
	kindFetchViewChange  = 12
	kindFetchCommitted   = 13
	kindCommitted        = 14
	kindFetchCertificate = 15
	kindCertificate      = 16
	kindFetchReply       = 17
	kindFetchManifest    = 18
	kindManifest         = 19
	kindFetchNodes       = 20
	kindNodes            = 21
	kindFetchPieces      = 22
	kindPiece            = 23
	kindPing             = 24
	kindPong             = 25
	kindSubscribe        = 26
	kindRead             = 27
	kindVoucher          = 28
	kindPace             = 29
	kindFetchHistory     = 30
	kindHistoryAnswer    = 31
	kindFetchSignature   = 32
	kindSignature        = 33
	kindAbridged         = 34
	kindFetchWhole       = 35
)

// kind describes one kind of message.
type kind struct {
	most int // maximum encoded size in bytes, or sizeConfigured

	// blank returns an empty message, and describe encodes or decodes one. Both are nil for the kinds that have a
	// hand-written codec.
	blank    func() message.Message
	describe func(*protobuf.Coder, message.Message)
}

// kinds lists the kinds of message, indexed by their field number in PeerMessage. The size limits are checked before
// decoding, so that a few bytes cannot cause large allocations.
var kinds = [...]kind{
	kindPrePrepare:       {most: sizeConfigured},
	kindPrepare:          {most: sizeFew},
	kindCommit:           {most: sizeFew},
	kindCheckpoint:       described(sizeCheckpoint, checkpoint),
	kindViewChange:       described(sizeViewChange, viewChange),
	kindNewView:          described(sizeFew+crypto.SignatureSize+protocol.MaxReplicas*sizeViewChangeRef, newView),
	kindStatus:           described(sizeStatus, replicaStatus),
	kindRelay:            described(sizeConfigured, relay),
	kindReply:            described(sizeConfigured, reply),
	kindFetchBody:        described(sizeFew+message.MaxFetch*sizeDigest, fetchBody),
	kindBody:             {most: sizeConfigured},
	kindFetchViewChange:  described(sizeFew, fetchViewChange),
	kindFetchCommitted:   described(sizeFew, fetchCommitted),
	kindCommitted:        described(sizeFew+message.MaxCommitted*sizeCommittedEntry, committed),
	kindFetchCertificate: described(sizeFew, fetchCertificate),
	kindCertificate:      described(sizeFew+protocol.MaxReplicas*sizeCheckpoint, stableCertificate),
	kindFetchReply:       described(sizeFew, fetchReply),
	kindFetchManifest:    described(sizeFew, fetchManifest),
	kindManifest:         described(sizeManifest, manifest),
	kindFetchNodes:       described(sizeFew+sizeIndexes+sizeNodePrints, fetchNodes),
	kindNodes:            described(sizeFew+message.MaxNodes*sizeDigest+sizeNodeBitmap+sizeIndexes, nodes),
	kindFetchPieces:      described(sizeFew+sizeIndexes+message.MaxPrints, fetchPieces),
	kindPiece:            described(sizeFew+message.MaxFragment, piece),
	kindPing:             {most: sizeFew},
	kindPong:             {most: sizeFew},
	kindSubscribe:        described(sizeFew, subscribe),
	kindRead:             described(sizeFew+message.MaxReadBytes, read),
	kindVoucher:          described(sizeFew, voucher),
	kindPace:             described(sizeFew+message.MaxPadding, pace),
	kindFetchHistory:     described(sizeFew, fetchHistory),
	kindHistoryAnswer:    described(sizeFew+message.MaxHistory, historyAnswer),
	kindFetchSignature:   described(sizeFew+message.MaxReadBytes, fetchSignature),
	kindSignature:        described(sizeFew, signature),
	kindAbridged:         described(sizeAbridged, abridgedViewChange),
	kindFetchWhole:       {most: sizeFew},
}

// kindLast is the highest kind that this release knows.
const kindLast = len(kinds) - 1

// kindOfType maps the type of each message that has a description to its field number in PeerMessage.
var kindOfType = make(map[reflect.Type]int)

func init() {
	for num, k := range kinds {
		if k.blank != nil {
			kindOfType[reflect.TypeOf(k.blank())] = num
		}
	}
}

// described returns a kind whose messages are encoded and decoded by describe, and have at most the given size.
func described[T any, M interface {
	*T
	message.Message
}](most int, describe func(*protobuf.Coder, M)) kind {
	return kind{
		most:     most,
		blank:    func() message.Message { return M(new(T)) },
		describe: func(c *protobuf.Coder, m message.Message) { describe(c, m.(M)) },
	}
}

// Each of the functions below describes one message of proto/pbft/v1, for both encoding and decoding. They check every
// length and range.

func header(c *protobuf.Coder, h *message.Header) {
	protobuf.Int(c, 1, &h.Epoch)
	protobuf.Int(c, 2, &h.N)
	protobuf.Int(c, 3, &h.WallUS)
	protobuf.Int(c, 4, &h.Count)
	protobuf.Int(c, 5, &h.Bytes)
	c.Array(6, "header: groups_root", h.GroupsRoot[:])
}

func digest(c *protobuf.Coder, d *crypto.Digest) { c.Raw("digest", d[:]) }

func replica(c *protobuf.Coder, num int, r *message.ReplicaID) {
	protobuf.Range(c, num, "replica", r, 0, protocol.MaxReplicas-1)
}

func checkpoint(c *protobuf.Coder, m *message.Checkpoint) {
	protobuf.Int(c, 1, &m.Epoch)
	replica(c, 2, &m.Replica)
	protobuf.Int(c, 3, &m.Incarnation)
	protobuf.Int(c, 4, &m.N)
	c.Array(5, "digest", m.Digest[:])
	protobuf.Int(c, 6, &m.Boundary)
	c.Array(7, "signature", m.Signature[:])
}

func certificate(c *protobuf.Coder, m *message.Certificate) {
	protobuf.Messages(c, 1, "votes", &m.Votes, protocol.MaxReplicas, checkpoint)
}

func stableCertificate(c *protobuf.Coder, m *message.StableCertificate) {
	certificate(c, &m.Certificate)
}

func pq(c *protobuf.Coder, m *message.PQ) {
	protobuf.Int(c, 1, &m.N)
	c.Array(2, "digest", m.Digest[:])
	protobuf.Int(c, 3, &m.View)
}

func viewChange(c *protobuf.Coder, m *message.ViewChange) {
	protobuf.Int(c, 1, &m.Epoch)
	replica(c, 2, &m.Replica)
	protobuf.Int(c, 3, &m.Incarnation)
	protobuf.Int(c, 4, &m.NewView)
	protobuf.Int(c, 5, &m.H)
	protobuf.Message(c, 6, "certificate", &m.Certificate, certificate)

	// P and Q are bounded here only by the size of the message, because the number of entries allowed depends on the
	// replica's configuration.
	protobuf.Messages(c, 7, "p", &m.P, math.MaxInt, pq)
	protobuf.Messages(c, 8, "q", &m.Q, math.MaxInt, pq)
	c.Array(9, "signature", m.Signature[:])
}

func abridgedViewChange(c *protobuf.Coder, m *abridged) {
	protobuf.Message(c, 1, "view_change", &m.ViewChange, viewChange)
	c.Fixed64(2, &m.voters)
	c.Array(3, "digest", m.whole[:])
}

func viewChangeRef(c *protobuf.Coder, m *message.ViewChangeRef) {
	replica(c, 1, &m.Replica)
	c.Array(2, "digest", m.Digest[:])
}

func newView(c *protobuf.Coder, m *message.NewView) {
	protobuf.Int(c, 1, &m.Epoch)
	replica(c, 2, &m.Replica)
	protobuf.Int(c, 3, &m.Incarnation)
	protobuf.Int(c, 4, &m.View)
	protobuf.Messages(c, 5, "view_changes", &m.ViewChanges, protocol.MaxReplicas, viewChangeRef)
	c.Array(6, "digest", m.DecisionDigest[:])
	c.Array(7, "signature", m.Signature[:])
}

func replicaStatus(c *protobuf.Coder, m *message.Status) {
	protobuf.Int(c, 1, &m.View)
	protobuf.Range(c, 2, "status", &m.Status, message.Starting, message.Halted)
	protobuf.Int(c, 3, &m.VCView)
	protobuf.Int(c, 4, &m.H)
	protobuf.Int(c, 5, &m.LastExecuted)
	protobuf.Int(c, 6, &m.LastCommitted)

	c.Fixed64(7, &m.HasBody)
	c.Fixed64(8, &m.Prepared)
	c.Fixed64(9, &m.Committed)
	protobuf.Numbers(c, 10, protobuf.Fixed64, "accepted", &m.Accepted, message.StatusSpan)
	c.Fixed64(11, &m.ViewChanges)
	c.Bool(12, &m.HasNewView)

	c.Bool(13, &m.SeenYou)
	if protobuf.HasMessage(c, 14, &m.HighestVote) {
		protobuf.Message(c, 14, "highest_vote", &m.HighestVote, pq)
	}
	protobuf.Int(c, 15, &m.HighestViewChange)

	c.Bool(16, &m.WantStatus)
	c.Bool(17, &m.Probe)
	c.Bool(18, &m.Rejoins)
	protobuf.Int(c, 19, &m.Stamp)
	protobuf.Int(c, 20, &m.Echo)
	protobuf.Int(c, 21, &m.WallUS)
	c.Bool(22, &m.Patient)
	c.Bool(23, &m.Stopping)
	c.Bool(24, &m.SeenStopping)
	c.Bool(28, &m.LowDisk)
	c.Bool(29, &m.OwnDiskLow)
	c.Bool(30, &m.MayNotFound)
	c.Bool(31, &m.Stalled)
}

func pace(c *protobuf.Coder, m *message.Pace) {
	protobuf.Int(c, 1, &m.View)
	c.Bool(2, &m.Slow)
	protobuf.Int(c, 3, &m.Reach)
	c.Fixed64(4, &m.Ask)
	protobuf.Int(c, 5, &m.Trial)
	c.Check(m.Trial <= message.MaxPadding, "trial must be at most %d bytes, got %d", message.MaxPadding, m.Trial)
	c.Fixed64(6, &m.Echo)
	c.Bytes(8, &m.Padding)
	c.Limit("padding", len(m.Padding), message.MaxPadding)
	protobuf.Int(c, 9, &m.Sending)
}

// relay treats the group as opaque bytes, which decoder.relay parses later.
func relay(c *protobuf.Coder, m *message.Relay) {
	c.Bytes(1, &m.Group.Raw)
	c.Bool(2, &m.Watch)
	c.Bool(3, &m.Answer)
}

// checkRequestID checks the client id and number of a request.
func checkRequestID(c *protobuf.Coder, client string, number uint64) {
	err := request.CheckClient(client)
	c.Check(err == nil, "%w", err)
	c.Check(number <= request.MaxNumber, "request number %d of client %q exceeds the limit of %d",
		number, client, uint64(request.MaxNumber))
}

func reply(c *protobuf.Coder, m *message.Reply) {
	r := &m.Result
	protobuf.Int(c, 1, &m.View)
	protobuf.Int(c, 2, &r.N)
	c.String(3, "client", &m.Client)
	c.Fixed64(4, &m.Session)
	protobuf.Int(c, 5, &r.Number)
	checkRequestID(c, m.Client, r.Number)

	protobuf.Range(c, 6, "reply: status", &r.Status, request.StatusOK, request.StatusNotExecuted)
	replica(c, 7, &m.Replica)
	protobuf.OneOf(c, 8, &r.Value, 9, "tombstone", r, &r.Tombstone, wire.TombstoneFields)

	var signature []byte // The signature is ignored, but a later version may use it.
	c.Bytes(10, &signature)
	c.Check(len(signature) == 0 || len(signature) == crypto.SignatureSize,
		"a reply has a signature of %d bytes, but the size must be 0 or %d", len(signature), crypto.SignatureSize)
}

func fetchBody(c *protobuf.Coder, m *message.FetchBody) {
	protobuf.Messages(c, 1, "digests", &m.Digests, message.MaxFetch, digest)
}

func fetchViewChange(c *protobuf.Coder, m *message.FetchViewChange) {
	protobuf.Message(c, 1, "ref", &m.Ref, viewChangeRef)
	protobuf.Int(c, 2, &m.View)
}

func fetchCommitted(c *protobuf.Coder, m *message.FetchCommitted) {
	protobuf.Int(c, 1, &m.From)
	protobuf.Int(c, 2, &m.To)
	c.Check(m.From <= m.To, "a query for committed batches has the invalid range %d to %d", m.From, m.To)
}

func committed(c *protobuf.Coder, m *message.Committed) {
	protobuf.Messages(c, 1, "entries", &m.Entries, message.MaxCommitted, func(c *protobuf.Coder, e *message.NDigest) {
		protobuf.Int(c, 1, &e.N)
		c.Array(2, "digest", e.Digest[:])
	})
}

func fetchCertificate(c *protobuf.Coder, m *message.FetchCertificate) { protobuf.Int(c, 1, &m.Epoch) }

func fetchReply(c *protobuf.Coder, m *message.FetchReply) {
	c.String(1, "client", &m.Client)
	protobuf.Int(c, 2, &m.Number)
	checkRequestID(c, m.Client, m.Number)
	c.Fixed64(3, &m.Session)
}

func subscribe(c *protobuf.Coder, m *message.Subscribe) {
	protobuf.Int(c, 1, &m.ID)
	c.String(2, "client", &m.Client)
	checkRequestID(c, m.Client, 0)
	c.Fixed64(3, &m.Session)
	c.Array(4, "ticket", m.Ticket[:])
	protobuf.Int(c, 5, &m.From)
}

func read(c *protobuf.Coder, m *message.Read) {
	protobuf.Int(c, 1, &m.ID)
	protobuf.Int(c, 2, &m.Nonce)
	c.Bytes(3, &m.Op)
	c.Array(4, "ticket", m.Ticket[:])
	c.String(9, "owner", &m.Owner)
	if m.Owner != "" {
		checkRequestID(c, m.Owner, 0)
	}
	c.Bool(10, &m.RollCall)
}

func voucher(c *protobuf.Coder, m *message.Voucher) {
	protobuf.Int(c, 1, &m.ID)
	protobuf.Int(c, 2, &m.N)
	protobuf.Int(c, 3, &m.Epoch)
	c.Array(4, "digest", m.Digest[:])
	c.Array(5, "mac", m.MAC[:])
	protobuf.Int(c, 6, &m.View)
}

func fetchSignature(c *protobuf.Coder, m *message.FetchSignature) {
	protobuf.Int(c, 1, &m.ID)
	protobuf.Range(c, 2, "subject", &m.Subject,
		int32(pbftv1.Subject_SUBJECT_READ), int32(pbftv1.Subject_SUBJECT_WRITES))
	c.Bytes(3, &m.Op)
	c.Limit("op", len(m.Op), message.MaxReadBytes)
	protobuf.Int(c, 4, &m.Number)
	c.Array(5, "nonce", m.Nonce[:])
	c.String(6, "caller", &m.Caller)
	if m.Caller != "" {
		checkRequestID(c, m.Caller, 0)
	}
	protobuf.Int(c, 7, &m.Batch)
	protobuf.Int(c, 8, &m.Index)
}

func signature(c *protobuf.Coder, m *message.Signature) {
	protobuf.Int(c, 1, &m.ID)
	protobuf.Int(c, 2, &m.N)
	protobuf.Int(c, 3, &m.TimeUS)
	c.Array(4, "signature", m.Bytes[:])
	c.Array(5, "result_digest", m.Result[:])
}
