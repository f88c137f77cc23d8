// Package message defines the protocol's messages as plain structs, their canonical
// encoding, and the checks that need no state.
//
// The transport has decoded a message, identified its sender and verified its
// signatures, including nested ones, before it reaches the core.
package message

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
)

// Version of the wire and of all canonical bytes.
const Version = 1

// ReplicaID is a replica's position in the configuration.
type ReplicaID uint16

// Message is one of the message structs below, by pointer.
type Message interface{ message() }

// PrePrepare proposes a batch for Header.N in View.
type PrePrepare struct {
	View  uint64
	Batch *Batch // nil if the proposal was invalid
}

// Prepare is the first vote: the sender accepted Digest at N in View.
type Prepare struct {
	View, N uint64
	Digest  crypto.Digest
}

// Commit is the second vote: the sender is prepared for Digest at N in View.
type Commit struct {
	View, N uint64
	Digest  crypto.Digest
}

// Checkpoint is a signed vote for the state after N.
type Checkpoint struct {
	Epoch       uint64
	Replica     ReplicaID
	Incarnation uint32
	N           uint64
	Digest      crypto.Digest
	Boundary    uint64 // last number of the epoch if known at N, else 0
	Signature   [crypto.SignatureSize]byte
}

// Certificate proves a stable checkpoint: a quorum of equal votes of distinct replicas, sorted by
// replica. The zero value is the certificate of checkpoint 0, the genesis state.
type Certificate struct{ Votes []Checkpoint }

// N returns the certified sequence number, 0 for genesis.
func (c *Certificate) N() uint64 {
	if len(c.Votes) == 0 {
		return 0
	}
	return c.Votes[0].N
}

// PQ is one entry of the sets P and Q.
type PQ struct {
	N      uint64
	Digest crypto.Digest
	View   uint64
}

// ViewChange is a vote to enter NewView, with the state of its sender's log.
type ViewChange struct {
	Epoch       uint64
	Replica     ReplicaID
	Incarnation uint32
	NewView     uint64
	H           uint64
	Certificate Certificate
	P, Q        []PQ // sorted by N, then Digest
	Signature   [crypto.SignatureSize]byte
}

// ViewChangeRef identifies a view change by its digest.
type ViewChangeRef struct {
	Replica ReplicaID
	Digest  crypto.Digest
}

// NewView starts View. It refers to the view changes that justify it.
type NewView struct {
	Epoch          uint64
	Replica        ReplicaID
	Incarnation    uint32
	View           uint64
	ViewChanges    []ViewChangeRef // sorted by Replica
	DecisionDigest crypto.Digest
	Signature      [crypto.SignatureSize]byte
}

// ReplicaStatus is the extent to which a replica takes part, numbered as on the wire.
type ReplicaStatus uint8

// Values of ReplicaStatus.
const (
	Starting ReplicaStatus = 1 // started without data, asks the others whether it ever voted
	Normal   ReplicaStatus = 2 // votes in its view
	Changing ReplicaStatus = 3 // in a view change
	Learner  ReplicaStatus = 4 // lost its votes: follows without voting
	Halted   ReplicaStatus = 5 // stopped after it detected an inconsistency
)

// String returns the status as logs show it.
func (s ReplicaStatus) String() string {
	return [...]string{"unknown", "starting", "normal", "changing", "learner", "halted"}[min(int(s), 5)%6]
}

// StatusSpan is how many numbers above LastCommitted a Status describes.
const StatusSpan = 64

// Status reports the sender's position to a peer. Bit i of the bitmaps and entry i of
// Accepted refer to number LastCommitted+1+i.
type Status struct {
	View              uint64
	Status            ReplicaStatus
	VCView            uint64
	H                 uint64
	LastExecuted      uint64
	LastCommitted     uint64
	HasBody           uint64
	Prepared          uint64
	Committed         uint64
	Accepted          []uint64 // first 8 bytes of the digests, 0 if none; at most StatusSpan
	ViewChanges       uint64   // bitmap by replica
	HasNewView        bool
	SeenYou           bool // the sender has seen a vote of the receiver, in this epoch or an earlier one
	HighestVote       PQ   // the highest one of the receiver; zero if none
	HighestViewChange uint64
	WantStatus        bool // the receiver should answer with a Status
	Probe             bool // to the primary: propose something
	Rejoins           bool // the sender executes requests to rejoin

	// Stamp is the sender's tick plus one. It is 0 in earlier releases, which do not understand Pace either.
	Stamp uint64
	// Echo is the receiver's last Stamp plus the ticks since it arrived, or 0.
	Echo uint64
}

// Relay forwards a client's group.
type Relay struct {
	Group  request.GroupView
	Watch  bool // forward it to the primary, and start a timer for it
	Answer bool // POST the reply if the request was executed already

	// Known is the batch up to which the receiver knew the client's rights. It is not sent.
	Known uint64
}

// MaxFetch is the largest number of digests in a FetchBody.
const MaxFetch = 64

// FetchBody requests bodies by digest, at most MaxFetch.
type FetchBody struct{ Digests []crypto.Digest }

// Body answers FetchBody.
type Body struct{ Batch *Batch }

// FetchViewChange requests a view change that a new view refers to.
type FetchViewChange struct {
	Ref  ViewChangeRef
	View uint64
}

// FetchCommitted requests commit notifications for From to To.
type FetchCommitted struct{ From, To uint64 }

// NDigest is a number and the batch digest that was committed there.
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

// StableCertificate carries a certificate.
type StableCertificate struct{ Certificate Certificate }

// Component is a part of the replicated state, numbered as on the wire.
type Component uint8

// The components that are transferred in pieces.
const (
	Application Component = 1 // buckets of keys and values
	Clients     Component = 2 // the client table, by client id
	History     Component = 3 // the peaks of the history's Merkle tree, a single piece

	// Configuration is the present epoch and the next one, a single piece. A state has it only if a
	// replica has rejoined.
	Configuration Component = 4
)

// FetchManifest requests the description of the state that the certificate of N with Digest proves.
type FetchManifest struct {
	N      uint64
	Digest crypto.Digest
}

// Manifest answers FetchManifest with the preimage of the digest. If its number is
// another one, the sender only has that state.
type Manifest struct {
	State State
	// Differences reports whether the sender reads the fields Prints and Since of queries. An older
	// version would refuse those that are too long for it.
	Differences bool
}

// MaxIndexes is the largest number of indexes in a FetchNodes or FetchPieces.
const MaxIndexes = 256

// FetchNodes requests digests: of the children of 1 to MaxIndexes nodes in a level of the
// application's Merkle tree, or of chunk Indexes[0] of the clients.
type FetchNodes struct {
	N         uint64
	Component Component
	Level     uint32
	Indexes   []uint32
	Prints    []byte // the first two bytes of each digest that the sender has, or empty
}

// MaxNodes is the largest number of digests in a Nodes.
const MaxNodes = 4096

// Nodes answers FetchNodes.
type Nodes struct {
	N         uint64
	Component Component
	Level     uint32
	First     uint32 // the first index requested
	Digests   []crypto.Digest
	Same      []byte   // bitmap of the digests that begin as Prints says, and are left out; empty: none
	Indexes   []uint32 // those requested, unless they are consecutive
}

// MaxPrints is the largest number of bytes in FetchPieces.Prints.
const MaxPrints = 64 << 10

// FetchPieces requests pieces by index, 1 to MaxIndexes, the first one starting at Offset.
type FetchPieces struct {
	N         uint64
	Component Component
	Indexes   []uint32
	Offset    uint64
	Prints    []byte // what the sender has of each bucket (merkle.AppendPrints), or empty
	Since     uint64 // the batch up to which it has the clients' outcomes, or 0
}

// MaxFragment is the largest number of bytes in a Piece.
const MaxFragment = 256 << 10

// Piece is a fragment of a piece that has Size bytes.
type Piece struct {
	N            uint64
	Component    Component
	Index        uint32
	Offset, Size uint64
	Data         []byte
	Difference   bool // Data is only what the receiver lacks
}

// FetchReply requests the outcome of one request. Session 0 means any session.
type FetchReply struct {
	Client  string
	Number  uint64
	Session uint64
}

// Reply is the outcome of one request as its sender executed it. It never enters the
// core: the gateway of the replica that waits for it counts replies.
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
