package consensus

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Effects is what the core needs the host to do after an event-loop iteration. The host performs each effect once,
// and then calls Reset. It handles Records first, Epoch before Sends, and Install before Execs (see
// driver.Loop.Perform).
type Effects struct {
	// Records are to be persisted, in order, as batch K. A sync covers all batches up to K, and the host then steps
	// InDurable with K. After a crash, the log must hold a prefix of the batches that includes all synced ones. K is 0
	// if there are no records.
	Records []Record
	K       PersistID

	// Sends are to be sent in order. A Send with After set is held back until that batch of records is durable,
	// because a replica must not send a vote that it could forget in a crash.
	Sends []Send
	// LiveGen tells the host to discard held sends with 0 < Gen < LiveGen. They are votes in a view that this replica
	// has abandoned.
	LiveGen uint64

	Execs   []Exec   // Execs are the batches to execute, in ascending order and without gaps.
	Resends []Resend // Resends are the stored results to send again.
	Serves  []Serve  // Serves are the parts of the log that peers need and only the host still has.
	// Install, if not nil, asks for a state transfer because the batches up to this certificate are gone or are not
	// arriving. The host fetches the certified state, or an older one that f+1 other replicas name. It verifies that
	// state, replaces its own with it, skips the Execs that it covers, and steps InStateInstalled with the windows of
	// all clients. A later Install only extends the range of states that the host may fetch.
	Install  *message.Certificate
	Admitted []Admitted // Admitted holds the decision on each group that came with a ticket.
	Events   []Event
	// Epoch is set when a new epoch has begun. The host discards the messages that it is holding back for the old
	// epoch, and from then on exchanges only messages of the new one.
	Epoch *message.EpochStart
	// Halt is set when the replica must stop for good.
	Halt *Halt
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	// Clearing the slices lets the garbage collector free the old messages and batches.
	clear(e.Records)
	clear(e.Sends)
	clear(e.Execs)
	clear(e.Resends)

	*e = Effects{
		Records:  e.Records[:0],
		Sends:    e.Sends[:0],
		Execs:    e.Execs[:0],
		Resends:  e.Resends[:0],
		Serves:   e.Serves[:0],
		Admitted: e.Admitted[:0],
		Events:   e.Events[:0],
		LiveGen:  e.LiveGen,
	}
}

// RecordKind is the kind of a record. The values are part of the log's format.
type RecordKind uint8

// These are the records R1 to R8 of storage.md section 5.1. R9, the application's state, is written by
// execution. Each comment describes the fields of Record that its kind uses.
const (
	// RecAccept (R1) records that Digest was accepted at N in View. Batch is nil if the body has been recorded before,
	// or if this is the null batch.
	RecAccept RecordKind = 1
	// RecPrepared (R2) records that Digest was prepared at N in View.
	RecPrepared RecordKind = 2
	// RecCommitted (R3) records that Digest is committed at N. View is the view of the votes that committed it or, if
	// that is unknown, this replica's view at the time.
	RecCommitted RecordKind = 3
	// RecViewChange (R4) records Msg, this replica's view change for View.
	RecViewChange RecordKind = 4
	// RecNewView (R5) records Msg, the new view that installs View, and Set, the view changes that it names.
	RecNewView RecordKind = 5
	// RecCheckpoint (R6) records Msg, this replica's vote for the checkpoint at N.
	RecCheckpoint RecordKind = 6
	// RecStable (R7) records the Certificate of checkpoint N. The log up to N may be discarded.
	RecStable RecordKind = 7
	// RecStarted (R8) records that this replica has proposed a batch in this epoch.
	RecStarted RecordKind = 8
	// RecSeen (R8) records that Replica has voted. If N > 0, its highest vote in this epoch was for Digest at N in
	// View. If Replica is this replica, the record has a different meaning; see SavedRecord.
	RecSeen RecordKind = 9
	// RecBody (R3) records Batch, which was committed with Digest at N without having been accepted here.
	RecBody RecordKind = 10
	// RecJoined (R8) records that this replica takes part in voting.
	RecJoined RecordKind = 11
	// RecLost (R8) records that this replica has lost votes that it sent, and must rejoin.
	RecLost RecordKind = 12
	// RecEpoch (R8) records that epoch View began after batch N, as Msg proves. Replica is this replica, and Selected
	// reports whether it may vote in that epoch.
	RecEpoch RecordKind = 13
	// RecRejoin (R8) records, in View, the nonce with which this disk asks for the next incarnation.
	RecRejoin RecordKind = 14
)

// Record is one fact that must survive a crash. The meaning of its fields depends on Kind.
type Record struct {
	Kind RecordKind
	// Selected is set in a RecAccept if a new view selected the digest or f+1 others sent Prepares for it, as opposed
	// to only the primary having proposed it. For its other meaning, see RecEpoch.
	Selected    bool
	N, View     uint64
	Digest      crypto.Digest
	Batch       *message.Batch
	Msg         message.Message       // Msg is a *ViewChange, *NewView, *Checkpoint or *EpochStart.
	Set         []*message.ViewChange // Set is in the order of the new view's references.
	Certificate *message.Certificate
	Replica     message.ReplicaID
}

// Some kinds of records reuse View and Selected for other purposes. The following methods give those uses names.

// epoch returns the number of the epoch that a RecEpoch begins.
func (r *Record) epoch() uint64 { return r.View }

// votes reports whether the replica has a vote in the epoch that a RecEpoch begins.
func (r *Record) votes() bool { return r.Selected }

// nonce returns the nonce with which the replica has asked to rejoin.
func (r *Record) nonce() uint64 { return r.View }

// Everyone addresses all other replicas.
const Everyone = -1

// Send is a message to one replica, or to all others if To is Everyone.
type Send struct {
	To    int
	Msg   message.Message
	After PersistID // After is the batch of records that must be durable first, or 0.
	Gen   uint64    // Gen is the view plus one for a Prepare or Commit that LiveGen can cancel, or 0.
}

// Exec asks the host to execute the batch at N.
type Exec struct {
	Epoch, N, View uint64
	TimeUS         int64 // TimeUS is the agreed time in microseconds, before execution adjusts it.
	Digest         crypto.Digest
	Batch          *message.Batch // Batch is nil for the null batch.
	Checkpoint     bool           // Checkpoint asks for the resulting state to be reported with InCheckpointReady.
	Answer         bool           // Answer reports whether to reply to the clients.
	// Stable is the last stable checkpoint. The host keeps that state, and newer ones, for other replicas to fetch.
	Stable uint64
	// Barrier is the number of this replica's barrier that the batch contains, or 0 (see ReadFloor).
	Barrier uint64
}

// Resend asks the host to send a stored result again.
type Resend struct {
	Group   request.GroupView
	Request request.Request // Request aliases the memory of Group.
	Ticket  uint64          // Ticket identifies the caller at this replica, or is 0.
	Peer    int             // Peer is the peer that relayed the request, or -1.
	URL     bool            // URL reports whether to POST the result to the request's reply_url.
}

// Serve asks the host to send a peer what the core has dropped but the host's history may still hold: the bodies
// with the given Digests, or a Committed message for the numbers First to Last.
type Serve struct {
	To      message.ReplicaID
	Digests []crypto.Digest
	// Budget is the number of bytes of bodies that To may be sent in this interval. One body is always allowed.
	Budget      int
	Interval    uint64 // Interval identifies the interval that Budget applies to.
	First, Last uint64 // First and Last are 0 if no Committed message is wanted.
}

// Reason says why a message or group was rejected. Rejected messages are counted per peer, and the reason for
// rejecting a client's group is returned to its caller.
type Reason uint8

// These are the possible reasons. OK means that nothing was rejected.
const (
	OK             Reason = iota
	NotReady              // This replica is not voting, or the client's rights may have changed.
	WindowExceeded        // The client's pending numbers would span W or more.
	ClientQuota           // The client has too many bytes pending.
	Overloaded            // The replica has too much pending.
	PeerQuota             // The peer has used up its share of the pending requests.
	BadRequest            // The group is invalid or too large.
	WrongView             // The message is not for the current view.
	NotPrimary            // The proposal or new view is not from the view's primary.
	OutsideWindow         // The sequence number is outside the watermarks.
	Equivocation          // The message contradicts an earlier one from the same replica.
	BadBatch              // The batch's header or groups are invalid.
	ClockSkew             // The batch's time is too far from this replica's clock.
	TooManyFresh          // The sequence number already has M fresh digests.
	WindowBytes           // The fresh bodies of this view would exceed window_bytes.
	BelowTop              // The proposal is for a number that the new view decided.
	NotBoundary           // The vote or certificate is for a number that is not a checkpoint.
	Unsolicited           // The message answers no outstanding query.
	BadSignature          // The checkpoint vote has the wrong epoch or signer.
	StaleVote             // The same or a newer vote from this sender is already held.
	TooLarge              // The message has too many entries.
	FromSelf              // The message claims to be from this replica or an unknown one.
	NotSupported          // The core does not handle this message.
	BadNewViewSet         // The new view's set of view changes or its decision is invalid.
	NotMember             // The sender has no vote in this epoch.
	numReasons
)

var reasonNames = [numReasons + 1]string{
	"ok", "not_ready", "window_exceeded", "client_quota", "overloaded", "peer_quota", "bad_request",
	"wrong_view", "not_primary", "outside_window", "equivocation", "bad_batch", "clock_skew",
	"too_many_fresh", "window_bytes", "below_top", "not_boundary", "unsolicited", "bad_signature",
	"stale_vote", "too_large", "from_self", "not_supported", "bad_new_view", "not_member", "unknown",
}

// String returns the name of the reason, as used in metrics and logs.
func (r Reason) String() string { return reasonNames[min(r, numReasons)] }

// Admitted reports whether a group with a ticket was admitted. If Reason is OK, the group is either pending or
// answered by a Resend.
type Admitted struct {
	Ticket uint64
	Reason Reason
}

// EventKind is the kind of an Event.
type EventKind uint8

// These are the kinds of events. Each comment describes the fields of Event that its kind uses.
const (
	EvStatus       EventKind = iota + 1 // The replica's status changed to Status, for the reason in Text.
	EvRejected                          // A message from Replica was rejected for Reason.
	EvEquivocation                      // Replica contradicted itself at N.
	EvStable                            // Checkpoint N is stable.
	EvDiverged                          // This replica's state at N differs from the certified one.
	EvSplit                             // Correct replicas may disagree at checkpoint N.
	EvStalled                           // Nothing has been executed after batch N for half the timeout.
	EvComplaint                         // A client asked for a view change.
	EvClockSkew                         // The time that Replica gave batch N is implausible.
	EvViewChange                        // This replica asked for view N because of Cause.
	EvNewView                           // View N was installed.
	EvBehind                            // The state at N is being fetched from other replicas.
	EvInstalled                         // The state at N was fetched and installed.
	EvEpochEnds                         // The current epoch will end with batch N.
	EvEpoch                             // Epoch N began.
	EvAccused                           // This replica wants Replica, the primary of view N, replaced.
)

// Event reports something for the host's logs and metrics. The protocol does not depend on events.
type Event struct {
	Kind    EventKind
	Replica message.ReplicaID
	N       uint64
	Reason  Reason
	Cause   Cause
	Status  message.ReplicaStatus
	Text    string
}

// Halt says why the replica must stop.
type Halt struct{ Reason string }
