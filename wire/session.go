package wire

import (
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/voucher"
)

// Limits of one session message. Two bytes on the wire may become a hundred in memory,
// so limiting the size of a message is not enough.
const (
	MaxItems    = 4096    // per list: opens, groups, outcomes, closes, blocks, singles, refusals, reads, vouchers
	MaxRequests = 1 << 16 // requests of all groups, results of all blocks
)

// SessionRequest is a message from client to replica (pbft.v1.SessionRequest). It has
// everything that was queued.
type SessionRequest struct {
	Opens    []Open
	Groups   []Group
	Outcomes []OutcomeQuery
	Closes   []uint32 // handles
	Reads    []ReadQuery
}

// Open opens a session of one client id on the stream, which then gets its replies.
type Open struct {
	Handle    uint32 // the session's number on this stream, chosen by the client
	Client    string
	Session   uint64
	Digests   bool // one digest per batch is enough; false: full results
	Signature []byte
	Tickets   []Ticket // of the replicas whose vouchers this one passes on
}

// Ticket is the ticket that a client has of a replica.
type Ticket struct {
	Replica int
	Ticket  voucher.Ticket
}

// Group is a number of requests that a session submits together.
type Group struct {
	Handle    uint32
	Requests  []request.Request
	Signature []byte
	Alone     bool // the client sent it to this replica only
	Retry     bool // sent before, to any replica
}

// OutcomeQuery asks this replica for one outcome. The answer is a Single.
type OutcomeQuery struct {
	Handle  uint32
	Number  uint64
	Session uint64 // 0: any
}

// SessionResponse is a message from replica to client (pbft.v1.SessionResponse). It has
// everything that was queued.
type SessionResponse struct {
	Info     *ServerInfo // in the first message, and whenever it changed; otherwise nil
	Blocks   []Block
	Singles  []Single
	Refusals []Refusal
	Reads    []ReadAnswer
	Vouchers []Voucher
}

// Voucher counts as another replica's Block or ReadAnswer, if its MAC is right.
type Voucher struct {
	Handle  uint32
	Replica int
	N, Read uint64 // the batch, or else the id of the read
	Epoch   uint64
	Digest  crypto.Digest
	MAC     voucher.MAC
}

// ReadQuery asks this replica for the result of an operation that changes nothing. The answer is a ReadAnswer.
type ReadQuery struct {
	Handle  uint32
	ID      uint64
	Op      []byte
	Digest  bool // the result's digest is enough
	Vouched bool // with the vouchers of a quorum
}

// ReadAnswer answers a ReadQuery.
type ReadAnswer struct {
	Handle    uint32
	ID, Epoch uint64
	Digest    crypto.Digest // if that was enough
	Result    []byte
	Order     bool // the replica cannot answer: the operation has to be ordered
}

// ServerInfo describes the replica and its limits.
type ServerInfo struct {
	Index, Replicas   int
	View, Epoch       uint64
	Cluster           crypto.ClusterID
	ClientWindow      uint64 // outstanding numbers of a client span less than this
	MaxGroup          int    // requests
	MaxGroupBytes     int    // bytes of a group of more than one request
	MaxOperationBytes int
	Normal            bool // takes part in ordering
	Reads             bool // answers reads without ordering

	Ticket      voucher.Ticket // of this stream; zero: the replica vouches for nothing
	VoucherKey  voucher.Key
	ManyClients bool // are connected, so that one stream for each pays
}

// Block answers all requests of one session in one batch, in the order of the batch.
type Block struct {
	Handle  uint32
	N, View uint64
	Digest  crypto.Digest // of the canonical list; set if Results is nil
	Results []request.Result
}

// Single answers one retransmission or query.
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
	First, Last uint64 // smallest and largest number of the group
	Reason      pbftv1.RefusalReason
	Message     string
	RetryAfter  time.Duration // whole milliseconds; 0: never
}
