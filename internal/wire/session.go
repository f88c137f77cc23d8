package wire

import (
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// These limits apply to each session message. Two bytes on the wire may become a hundred in memory, so limiting the
// size of a message is not enough.
const (
	// MaxItems is the maximum length of each list: opens, groups, outcomes, closes, blocks, singles, refusals, reads and
	// vouchers.
	MaxItems = 4096
	// MaxRequests is the maximum total number of requests in all groups, or of results in all blocks.
	MaxRequests = 1 << 16
)

// SessionRequest is a message from a client to a replica (pbft.v1.SessionRequest). It carries everything that the
// client has queued since its previous message.
type SessionRequest struct {
	Opens    []Open
	Groups   []Group
	Outcomes []OutcomeQuery
	Closes   []uint32 // Closes lists the handles of the sessions to close.
	Reads    []ReadQuery
	RollCall *RollCall
}

// RollCall asks the issuers of the tickets, through this replica, to vouch for their epoch and view. Each answer is a
// Voucher.
type RollCall struct {
	Nonce   uint64
	Tickets []Ticket
}

// Open opens a session for one client id. The session's replies are then sent on this stream.
type Open struct {
	Handle    uint32 // Handle identifies the session on this stream. The client chooses it.
	Client    string
	Session   uint64
	Digests   bool // Digests is set if one digest per batch is enough, instead of the full results.
	Signature []byte
	Tickets   []Ticket // Tickets holds a ticket from each replica whose vouchers this replica should pass on.
}

// Ticket is a ticket that the given replica has issued to the client (extensions.md 4.10).
type Ticket struct {
	Replica int
	Ticket  message.Ticket
}

// Group is a list of requests that a session submits together.
type Group struct {
	Handle    uint32
	Requests  []request.Request
	Signature []byte
	Alone     bool // Alone is set if the client sent the group to this replica only.
	Retry     bool // Retry is set if the group has been sent before, to any replica.
}

// OutcomeQuery asks this replica for one outcome. The answer is a Single.
type OutcomeQuery struct {
	Handle  uint32
	Number  uint64
	Session uint64 // Session is the session to ask about, or 0 for any session.
}

// SessionResponse is a message from a replica to a client (pbft.v1.SessionResponse). It carries everything that the
// replica has queued since its previous message.
type SessionResponse struct {
	Info     *ServerInfo // Info is set in the first message and whenever it has changed, and is nil otherwise.
	Blocks   []Block
	Singles  []Single
	Refusals []Refusal
	Reads    []ReadAnswer
	Vouchers []Voucher
}

// Voucher stands in for another replica's Block or ReadAnswer, or answers a RollCall, provided that its MAC is valid.
type Voucher struct {
	Handle  uint32
	Replica int
	N, Read uint64 // N is the batch of a Block. If it is 0, Read is the id of a read or the nonce of a roll call.
	Epoch   uint64
	Digest  crypto.Digest
	MAC     message.MAC
	View    uint64 // View is the replica's view, if the voucher answers a roll call.
}

// ReadQuery asks this replica for the result of a read-only operation. The answer is a ReadAnswer.
type ReadQuery struct {
	Handle  uint32
	ID      uint64
	Op      []byte
	Digest  bool // Digest is set if the digest of the result is enough.
	Vouched bool // Vouched asks the replica to collect vouchers from a quorum and pass them on.

	// Pinned asks for the result as of the end of batch At, rather than from the current state.
	Pinned bool
	At     uint64
}

// ReadAnswer answers a ReadQuery.
type ReadAnswer struct {
	Handle    uint32
	ID, Epoch uint64
	Digest    crypto.Digest // Digest replaces Result if the query asked only for a digest.
	Result    []byte
	Order     bool // Order is set if the replica cannot answer, so the operation must be ordered.

	N       uint64 // N is the batch that the result reflects, or that a pinned query asked about.
	Pinned  bool   // Pinned is set if the query was pinned.
	Unknown bool   // Unknown is set if the application cannot answer the pinned query.
	Denied  bool   // Denied is set if the client lacks the right to make the pinned query.

	// Busy is set together with Order if the replica only lacks room or time, so that asking again is better.
	Busy bool
}

// ServerInfo describes the replica and its limits.
type ServerInfo struct {
	Index, Replicas int
	View, Epoch     uint64
	Cluster         crypto.ClusterID
	// ClientWindow limits a client's outstanding request numbers, which must span less than this.
	ClientWindow uint64
	// MaxGroup is the maximum number of requests in a group.
	MaxGroup int
	// MaxGroupBytes is the maximum size of a group that has more than one request.
	MaxGroupBytes     int
	MaxOperationBytes int
	// Normal is set while the replica takes part in ordering.
	Normal bool
	// Reads is set if the replica answers reads without ordering them.
	Reads bool

	// Ticket is the ticket issued for this stream. It is zero if the replica does not give vouchers.
	Ticket     message.Ticket
	VoucherKey message.Key
	// ManyClients is set when so many clients are connected that it is cheaper for each to use a single stream.
	ManyClients bool
	// ReadsAt is set if the replica understands pinned reads, and sets ReadAnswer.N.
	ReadsAt bool
	// PastReads is set if the application is a statemachine.PastReader.
	PastReads bool
	// RollCalls is set if the replica takes part in roll calls.
	RollCalls bool
	// VotersDigest is the digest of the keys of the epoch's voters.
	VotersDigest crypto.Digest
}

// Block answers all requests of one session in one batch, in batch order.
type Block struct {
	Handle  uint32
	N, View uint64
	Digest  crypto.Digest // Digest is the digest of the canonically encoded results. It is set if Results is nil.
	Results []request.Result
}

// Single is the answer to one retransmitted request or one OutcomeQuery.
type Single struct {
	Handle  uint32
	View    uint64
	Client  string
	Session uint64
	Replica int
	Result  request.Result
}

// Refusal reports that this replica did not admit a group.
type Refusal struct {
	Handle      uint32
	First, Last uint64 // First and Last are the lowest and highest request numbers in the group.
	Reason      pbftv1.RefusalReason
	Message     string
	RetryAfter  time.Duration // RetryAfter is sent in whole milliseconds. Zero means that the client should not retry.
}
