package consensus

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// Effects is what the core wants done after an event-loop iteration. The host performs
// the effects once, in the order of the fields, and then calls Reset.
type Effects struct {
	// Records to persist as batch K, in order. One sync covers all batches up to K. After
	// a crash the log has a prefix of all batches, at least the synced ones. After the
	// sync the host steps InDurable with K.
	Records []Record
	K       PersistID

	// Sends in order. A Send with After set leaves only once batch After is durable: it
	// is a vote, and a replica must not vote before the vote survives a crash.
	Sends []Send
	// LiveGen: the host discards held sends with 0 < Gen < LiveGen. They are votes of a
	// view that this replica gave up.
	LiveGen uint64

	Execs   []Exec   // to execute, by rising N without gaps
	Resends []Resend // stored results to send again
	Serves  []Serve  // parts of the log that only the host still keeps
	// Install asks for the state that a certificate proves, or an older one that f+1
	// others name, because the batches up to there are gone or do not come. The host
	// fetches the state from the others, verifies it, replaces its own state with it,
	// skips Execs up to it, and steps InStateInstalled with all clients' windows. A newer
	// Install only extends what the host may fetch.
	Install  *message.Certificate
	Admitted []Admitted // whether groups with a ticket were admitted
	Events   []Event
	// Epoch is set when another epoch began. The host discards what it holds back for the old one,
	// and exchanges only messages of the new one from now on.
	Epoch *message.EpochStart
	Halt  *Halt
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	clear(e.Records)
	clear(e.Sends)
	clear(e.Execs)
	clear(e.Resends)
	*e = Effects{
		Records: e.Records[:0], Sends: e.Sends[:0], Execs: e.Execs[:0], Resends: e.Resends[:0],
		Serves: e.Serves[:0], Admitted: e.Admitted[:0], Events: e.Events[:0], LiveGen: e.LiveGen,
	}
}

// RecordKind is the kind of a record. The values are part of the log's format.
type RecordKind uint8

// The records R1 to R8 of docs/protocol.md; R9, the application's state, is written by execution.
const (
	RecAccept     RecordKind = 1  // R1: Digest accepted at N in View; Batch unless its body was recorded before, or is null
	RecPrepared   RecordKind = 2  // R2: prepared for Digest at N in View
	RecCommitted  RecordKind = 3  // R3: Digest is committed at N; View is that of its commits, as far as known
	RecViewChange RecordKind = 4  // R4: Msg was signed for View
	RecNewView    RecordKind = 5  // R5: View was installed by Msg, which names Set
	RecCheckpoint RecordKind = 6  // R6: own vote Msg at N
	RecStable     RecordKind = 7  // R7: Certificate; the log up to N may be discarded
	RecStarted    RecordKind = 8  // R8: proposed in this incarnation
	RecSeen       RecordKind = 9  // R8: Replica has voted; if N > 0, last for Digest at N in View of this epoch; for the replica itself see SavedRecord
	RecBody       RecordKind = 10 // R3: Batch, with Digest at N, which was committed without having been accepted here
	RecJoined     RecordKind = 11 // R8: this replica takes part
	RecLost       RecordKind = 12 // R8: peers hold votes of this replica that its disk lost: it must rejoin
	RecEpoch      RecordKind = 13 // R8: epoch View began after N, as Msg proves; Selected: Replica, this one, votes in it
	RecRejoin     RecordKind = 14 // R8: this disk has the nonce View for the next incarnation
)

// Record is one fact that must survive a crash.
type Record struct {
	Kind        RecordKind
	Selected    bool // R1: a new view selected it or f+1 others prepared it; otherwise only the primary proposed it
	N, View     uint64
	Digest      crypto.Digest
	Batch       *message.Batch
	Msg         message.Message       // *ViewChange, *NewView, *Checkpoint or *EpochStart
	Set         []*message.ViewChange // parallel to the new view's references
	Certificate *message.Certificate
	Replica     message.ReplicaID
}

// Everyone addresses all other replicas.
const Everyone = -1

// Send is a message to one replica, or to Everyone else.
type Send struct {
	To    int
	Msg   message.Message
	After PersistID
	Gen   uint64 // not 0: a vote of view Gen-1
}

// Exec asks to execute the batch at N.
type Exec struct {
	Epoch, N, View uint64
	TimeUS         int64 // agreed time; for empty batches that of the batch before
	Digest         crypto.Digest
	Batch          *message.Batch // nil: the null batch
	Checkpoint     bool           // report the state after it by InCheckpointReady
	Answer         bool           // reply to clients; false: this replica's replies must not count
	Stable         uint64         // the last stable checkpoint: the host keeps its state and newer ones for other replicas
}

// Resend asks to send a stored result again.
type Resend struct {
	Group   request.GroupView
	Request request.Request // aliases Group
	Ticket  uint64          // the caller at this replica, or 0
	Peer    int             // the peer that relayed it, or -1
	URL     bool            // POST to the request's reply_url
}

// Serve asks to send what the core has dropped but the host may still have: bodies by
// digest, or Committed messages for First to Last.
type Serve struct {
	To          message.ReplicaID
	Digests     []crypto.Digest
	Budget      int    // most bytes of bodies for To in this interval; one body is always allowed
	Interval    uint64 // names the interval
	First, Last uint64 // 0: none
}

// Reason says why a message or group was rejected. Rejected messages of peers are counted
// per peer; the reason for a group goes to its caller.
type Reason uint8

// Reasons.
const (
	OK             Reason = iota
	NotReady              // this replica does not take part
	WindowExceeded        // the client's pending numbers span too much
	ClientQuota           // the client has too much pending
	Overloaded            // the replica has too much pending
	PeerQuota             // the peer's share of pending requests is used up
	BadRequest            // the group is invalid or too large
	WrongView             // not for the present view
	NotPrimary            // a proposal from a backup
	OutsideWindow         // number outside the watermarks
	Equivocation          // contradicts what the same replica said before
	BadBatch              // header or groups are invalid
	ClockSkew             // the batch's time is too far from this replica's clock
	TooManyFresh          // more different fresh digests at one number than allowed
	WindowBytes           // fresh bodies of the view exceed window_bytes
	BelowTop              // fresh proposal at a number that the new view decided
	NotBoundary           // checkpoint vote at a number that is no checkpoint
	Unsolicited           // an answer that was not asked for
	BadSignature          // does not verify
	StaleVote             // a newer or equal vote of the same sender is held
	TooLarge              // more entries than allowed
	FromSelf              // claims to be from this replica
	NotSupported          // not served yet
	BadNewViewSet         // a new view that does not follow from its view changes
	NotMember             // a vote of a replica that has none in this epoch
	numReasons
)

var reasonNames = [numReasons + 1]string{
	"ok", "not_ready", "window_exceeded", "client_quota", "overloaded", "peer_quota", "bad_request",
	"wrong_view", "not_primary", "outside_window", "equivocation", "bad_batch", "clock_skew",
	"too_many_fresh", "window_bytes", "below_top", "not_boundary", "unsolicited", "bad_signature",
	"stale_vote", "too_large", "from_self", "not_supported", "bad_new_view", "not_member", "unknown",
}

// String names the reason as metrics and logs do.
func (r Reason) String() string { return reasonNames[min(r, numReasons)] }

// Admitted reports whether a group with a ticket was admitted. With Reason OK the group
// is pending, or Resend answers it.
type Admitted struct {
	Ticket uint64
	Reason Reason
}

// EventKind is the kind of an event for log and metrics.
type EventKind uint8

// Kinds of events.
const (
	EvStatus       EventKind = iota + 1 // the replica's status is now Status, because Text
	EvRejected                          // a message of Replica was rejected, for Reason
	EvEquivocation                      // Replica contradicted itself at N
	EvStable                            // checkpoint N is stable
	EvDiverged                          // this replica's state at N differs from the certified one
	EvSplit                             // correct replicas may disagree at checkpoint N
	EvStalled                           // nothing was executed for half the timeout
	EvComplaint                         // a client asked for a view change
	EvClockSkew                         // the primary's clock differs too much from this replica's
	EvViewChange                        // this replica asked for view N, because of Cause
	EvNewView                           // view N was installed
	EvBehind                            // the state at N is fetched from other replicas: the log up to there is gone
	EvInstalled                         // the state at N came from other replicas
	EvEpochEnds                         // the present epoch ends with batch N
	EvEpoch                             // epoch N began
	EvAccused                           // this replica wants Replica, the primary of view N, replaced
)

// Event is a fact for log and metrics. The protocol does not depend on it.
type Event struct {
	Kind    EventKind
	Replica message.ReplicaID
	N       uint64
	Reason  Reason
	Cause   Cause
	Status  message.ReplicaStatus
	Text    string
}

// Halt says why the replica must stop: it found a contradiction that cannot happen with
// at most f faulty replicas.
type Halt struct{ Reason string }
