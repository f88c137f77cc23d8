// Package message defines the protocol's messages as plain structs, together with their canonical encodings and the
// checks that need no replica state.
//
// By the time a message reaches the consensus core, the transport has decoded it, identified its sender and verified
// its signatures, including nested ones.
//
// The files are:
//   - message.go: the messages for ordering, view changes, repair and state transfer
//   - batch.go: batches and their headers
//   - validity.go: the checks on a client's group of requests
//   - signed.go: the bytes that replicas sign, and the [Verifier]
//   - sets.go: the checks on the sets P and Q of a view change
//   - epoch.go, epochstart.go: epochs, and the proof that one has begun
//   - params.go: the values that all replicas of an epoch share
//   - pace.go: the message that backups use to detect a slow primary
//   - voucher.go: the messages that gateways exchange for clients with a single connection
package message

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Version is the version of the wire format and of all canonical encodings.
const Version = 1

// ReplicaID is a replica's position in the configuration.
type ReplicaID uint16

// Message is a pointer to one of this package's message structs.
type Message interface{ message() }

// PrePrepare proposes a batch in View. The sequence number is in the batch's header.
type PrePrepare struct {
	View  uint64
	Batch *Batch // Batch is nil if the proposal was invalid.
}

// Prepare is the first vote. It says that the sender has accepted the batch Digest for sequence number N in View.
type Prepare struct {
	View, N uint64
	Digest  crypto.Digest
}

// Commit is the second vote. It says that the sender has prepared the batch Digest for sequence number N in View.
type Commit struct {
	View, N uint64
	Digest  crypto.Digest
}

// Checkpoint is a signed vote for the state after batch N.
type Checkpoint struct {
	Epoch       uint64
	Replica     ReplicaID
	Incarnation uint32
	N           uint64
	Digest      crypto.Digest
	Boundary    uint64 // Boundary is the epoch's last sequence number if that is known at N, and otherwise 0.
	Signature   [crypto.SignatureSize]byte
}

// Certificate proves that a checkpoint is stable. It holds a quorum of matching votes from distinct replicas, sorted by
// replica. The zero value is the certificate of checkpoint 0, the genesis state.
type Certificate struct{ Votes []Checkpoint }

// N returns the certified sequence number, which is 0 for the genesis state.
func (c *Certificate) N() uint64 {
	if len(c.Votes) == 0 {
		return 0
	}
	return c.Votes[0].N
}

// PQ is an entry in the set P (prepared batches) or Q (pre-prepared batches) of a view change.
type PQ struct {
	N      uint64
	Digest crypto.Digest
	View   uint64
}

// ViewChange is a vote to enter the view NewView. It also summarises the sender's log.
type ViewChange struct {
	Epoch       uint64
	Replica     ReplicaID
	Incarnation uint32
	NewView     uint64
	// H is the sender's last stable checkpoint, which Certificate proves.
	H           uint64
	Certificate Certificate
	P, Q        []PQ // P and Q are sorted by N, then by Digest.
	Signature   [crypto.SignatureSize]byte
}

// ViewChangeRef identifies a view change by its digest.
type ViewChangeRef struct {
	Replica ReplicaID
	Digest  crypto.Digest
}

// NewView is the primary's announcement that View has begun. It refers to the view changes that justify the new view.
type NewView struct {
	Epoch          uint64
	Replica        ReplicaID
	Incarnation    uint32
	View           uint64
	ViewChanges    []ViewChangeRef // ViewChanges is sorted by Replica.
	DecisionDigest crypto.Digest
	Signature      [crypto.SignatureSize]byte
}

// ReplicaStatus says how a replica currently takes part in the protocol. The values are those used on the wire.
type ReplicaStatus uint8

// Values of ReplicaStatus.
const (
	Starting ReplicaStatus = 1 // It started without data, and is asking the others whether it has ever voted.
	Normal   ReplicaStatus = 2 // It votes in its current view.
	Changing ReplicaStatus = 3 // It is in a view change.
	Learner  ReplicaStatus = 4 // It has no vote at the moment, and only follows the others.
	Halted   ReplicaStatus = 5 // It has stopped after detecting an inconsistency.
)

// String returns the name of the status as it appears in logs.
func (s ReplicaStatus) String() string {
	if s < Starting || s > Halted {
		return "unknown"
	}
	return [...]string{"starting", "normal", "changing", "learner", "halted"}[s-Starting]
}

// StatusSpan is how many sequence numbers above LastCommitted a Status describes.
const StatusSpan = 64

// Status reports the sender's progress to a peer. Bit i of HasBody, Prepared and Committed, and entry i of Accepted,
// refer to sequence number LastCommitted+1+i.
type Status struct {
	View   uint64
	Status ReplicaStatus
	// VCView is the highest view for which the sender has sent a view change.
	VCView uint64
	// H is the sender's last stable checkpoint.
	H             uint64
	LastExecuted  uint64
	LastCommitted uint64
	HasBody       uint64
	Prepared      uint64
	Committed     uint64
	// Accepted holds the first 8 bytes of each accepted digest, or 0 where none was accepted. It has at most StatusSpan
	// entries.
	Accepted []uint64
	// ViewChanges has a bit for each replica whose view change for VCView the sender holds.
	ViewChanges uint64
	HasNewView  bool
	// SeenYou is set if the sender has seen a vote from the receiver, in this epoch or an earlier one.
	SeenYou bool
	// HighestVote is the receiver's highest vote that the sender knows of, or zero if there is none.
	HighestVote       PQ
	HighestViewChange uint64
	// WantStatus asks the receiver to answer with its own Status.
	WantStatus bool
	// Probe asks the primary to propose a batch, even an empty one.
	Probe bool
	// Rejoins is always set, because release 0.11 otherwise does not count on the sender to order a request to rejoin.
	Rejoins bool
	// Patient is set if the sender expects to commit early, so that the receiver may briefly hold its Commits back.
	Patient bool
	// Stopping is set if the sender is about to stop, and SeenStopping if the receiver's last Status said the same.
	Stopping, SeenStopping bool
	// LowDisk is set if the sender is low on disk space, or is a primary that suspends timers because others are.
	LowDisk bool
	// OwnDiskLow is set only if the sender's own disk is low.
	OwnDiskLow bool
	// MayNotFound is set if the sender does not vote, and must not help to found the cluster.
	MayNotFound bool
	// Stalled is set if the sender votes, but fails to execute.
	Stalled bool

	// Stamp is the sender's current tick plus one.
	Stamp uint64
	// Echo is the last Stamp from the receiver plus the number of ticks since that Stamp arrived, or 0 if there was none.
	// The receiver uses it to measure the round-trip time.
	Echo uint64
	// WallUS is the sender's clock in microseconds since 1970.
	WallUS int64
}

// Relay forwards a client's group.
type Relay struct {
	Group  request.GroupView
	Watch  bool // Watch asks the receiver to forward the group to the primary and to start a timer for it.
	Answer bool // Answer asks the receiver to POST the reply if it has already executed the request.

	// Offer marks a copy of a small group on which the sender may base an accusation. It overtakes the sender's backlog
	// of other relays. This field is not sent.
	Offer bool

	// Known is the last batch that was reflected in the receiver's table of client rights when it admitted the group. This
	// field is not sent: the receiver sets it.
	Known uint64
}

// MaxFetch is the largest number of digests in a FetchBody.
const MaxFetch = 64

// FetchBody requests up to MaxFetch batch bodies by digest.
type FetchBody struct{ Digests []crypto.Digest }

// Body answers FetchBody.
type Body struct{ Batch *Batch }

// FetchViewChange requests a view change that a new view refers to.
type FetchViewChange struct {
	Ref  ViewChangeRef
	View uint64
}

// FetchCommitted requests commit notifications for the sequence numbers From to To.
type FetchCommitted struct{ From, To uint64 }

// NDigest is a sequence number and the digest of the batch that was committed at it.
type NDigest struct {
	N      uint64
	Digest crypto.Digest
}

// MaxCommitted is the largest number of entries in a Committed.
const MaxCommitted = 1024

// Committed is a commit notification: the sender knows that these batches are committed.
type Committed struct{ Entries []NDigest }

// FetchCertificate requests the latest stable certificate.
type FetchCertificate struct{ Epoch uint64 }

// StableCertificate carries the certificate of a stable checkpoint.
type StableCertificate struct{ Certificate Certificate }

// Component identifies a part of the replicated state. The values are those used on the wire.
type Component uint8

// The components that are transferred in pieces.
const (
	// Application is the application's keys and values, in buckets.
	Application Component = 1
	// Clients is the client table, sorted by client ID.
	Clients Component = 2
	// History is the peaks of the history's Merkle tree, in a single piece.
	History Component = 3

	// Configuration is the current epoch and the next one, in a single piece. It is needed only if they do not follow from
	// the configuration file.
	Configuration Component = 4
)

// FetchManifest requests the description of the certified state that has sequence number N and the given Digest.
type FetchManifest struct {
	N      uint64
	Digest crypto.Digest
}

// Manifest answers FetchManifest with the preimage of the digest. If State.N is not the requested number, the sender
// does not have the requested state and offers this one instead.
type Manifest struct {
	State State
	// Differences is always set, because release 0.11 otherwise asks the sender only for whole pieces.
	Differences bool
}

// MaxIndexes is the largest number of indexes in a FetchNodes or FetchPieces.
const MaxIndexes = 256

// FetchNodes requests digests. For the application, they are the digests of the children of 1 to MaxIndexes nodes on
// one level of its Merkle tree. For the client table, they are those of chunk Indexes[0].
type FetchNodes struct {
	N         uint64
	Component Component
	Level     uint32
	Indexes   []uint32
	Prints    []byte // Prints holds the first two bytes of each of the sender's own digests, or is empty.
}

// MaxNodes is the largest number of digests in a Nodes.
const MaxNodes = 4096

// Nodes answers FetchNodes.
type Nodes struct {
	N         uint64
	Component Component
	Level     uint32
	// First is the first of the requested indexes.
	First   uint32
	Digests []crypto.Digest
	// Same is a bitmap of the digests that match Prints and are therefore left out. If it is empty, none is left out.
	Same []byte
	// Indexes repeats the requested indexes, unless they are consecutive.
	Indexes []uint32
}

// MaxPrints is the largest number of bytes in FetchPieces.Prints.
const MaxPrints = 64 << 10

// FetchPieces requests 1 to MaxIndexes pieces by index. Offset is the position at which to start in the first piece.
type FetchPieces struct {
	N         uint64
	Component Component
	Indexes   []uint32
	Offset    uint64
	// Prints describes what the sender already has of each bucket (see merkle.AppendPrints), or is empty.
	Prints []byte
	// Since is the batch up to which the sender already has the clients' outcomes, or 0.
	Since uint64
}

// MaxFragment is the largest number of bytes in a Piece.
const MaxFragment = 256 << 10

// Piece carries the fragment at Offset of a piece whose total length is Size bytes.
type Piece struct {
	N            uint64
	Component    Component
	Index        uint32
	Offset, Size uint64
	Data         []byte
	Difference   bool // Difference is set if Data holds only what the receiver lacks.
}

// FetchReply requests the outcome of one request. Session 0 means any session.
type FetchReply struct {
	Client  string
	Number  uint64
	Session uint64
}

// Reply is the outcome of one request, as executed by the sender. It never enters the consensus core: replies are
// counted by the gateway of the replica that is waiting for the outcome.
type Reply struct {
	View    uint64
	Client  string
	Session uint64
	Result  request.Result
	Replica ReplicaID
}

func (*PrePrepare) message()        {}
func (*Prepare) message()           {}
func (*Commit) message()            {}
func (*Checkpoint) message()        {}
func (*ViewChange) message()        {}
func (*NewView) message()           {}
func (*Status) message()            {}
func (*Relay) message()             {}
func (*FetchBody) message()         {}
func (*Body) message()              {}
func (*FetchViewChange) message()   {}
func (*FetchCommitted) message()    {}
func (*Committed) message()         {}
func (*FetchCertificate) message()  {}
func (*StableCertificate) message() {}
func (*FetchManifest) message()     {}
func (*Manifest) message()          {}
func (*FetchNodes) message()        {}
func (*Nodes) message()             {}
func (*FetchPieces) message()       {}
func (*Piece) message()             {}
func (*FetchReply) message()        {}
func (*Reply) message()             {}
func (*EpochStart) message()        {}
