package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// PersistID numbers the batches of records that the core asks the host to persist, starting at 1. Zero means that
// there is nothing to wait for.
type PersistID uint64

// InputKind is the kind of an Input. It determines which of the other fields are set.
type InputKind uint8

// These are the kinds of input. Each comment describes the fields of Input that its kind uses.
const (
	// InMessage delivers Msg from the peer From. The host has decoded it and verified its sender and signatures.
	InMessage InputKind = iota + 1
	// InRequest delivers Group from a client of this replica, together with Source and Ticket.
	InRequest
	// InTick advances the clocks to Tick and WallUS.
	InTick
	// InDurable reports that all batches of records up to K would survive a crash.
	InDurable
	// InExecuted reports, in Executed, that an Exec has been carried out.
	InExecuted
	// InCheckpointReady delivers the State that resulted from an Exec with Checkpoint set.
	InCheckpointReady
	// InFlush reports that the host has no more inputs in this event-loop iteration. If WallUS is not 0, it also
	// advances the wall clock, so that the batches proposed now are not dated before their requests arrived.
	InFlush
	// InComplaint reports that a client has asked for a view change.
	InComplaint
	// InDrain asks this replica to give up its view if it is the primary, for example before it stops.
	InDrain
	// InConnected reports that the link to the peer From has come up.
	InConnected
	// InStart is the first input other than InTick. It reports that the host is ready to perform effects.
	InStart
	// InStateInstalled reports that a state transfer has ended. State is the installed state, or is empty if execution
	// overtook the transfer. The fields Windows, Next, WakeUS and Clock of Executed describe that state.
	InStateInstalled
	// InEpochStart delivers, in Epoch, a peer's proof that a later epoch has begun. The host has verified it.
	InEpochStart
	// InWantCheckpoint reports that somebody is waiting for a checkpoint that covers N and all accepted batches.
	InWantCheckpoint
	// InBanned reports that the peer From has been disconnected for sending invalid messages.
	InBanned
	// InAccuse reports that this replica's operator wants the primary replaced, provided that it is the peer From.
	InAccuse
	// InWithdraw undoes InAccuse.
	InWithdraw
	// InDisconnected reports that the link to the peer From has gone down.
	InDisconnected
	// InStop reports that the host is about to stop. The host repeats it until Info.MayStop is set, or time runs out.
	InStop
	// InWantBarrier reports that a read is not reaching its floor, whose field Barrier is N. The host repeats it for as
	// long as the read waits.
	InWantBarrier
	// InDiskSpace reports, in LowDisk, whether the host refuses requests for lack of disk space.
	InDiskSpace
)

// Input is one thing that happens to a replica.
type Input struct {
	Kind     InputKind
	From     message.ReplicaID
	Msg      message.Message
	Group    request.GroupView
	Source   Source
	Ticket   uint64 // Ticket is returned in Admitted and Resend. It is 0 if no caller is waiting.
	Tick     uint64 // Tick is a monotonic clock, in units of TickUS.
	WallUS   int64  // WallUS is the host's wall clock, in microseconds since 1970.
	K        PersistID
	Executed *Executed
	State    *message.State
	Epoch    *message.EpochStart
	N        uint64
	LowDisk  bool
}

// Source says how a client's group reached this replica.
type Source struct {
	Alone bool // Alone is set if the client talks only to this replica, which must forward the group at once.
	Retry bool // Retry is set if the client has sent the group before, to any replica.
	JSON  bool // JSON is set if the group came as JSON. All replicas answer a retransmission of such a group.

	// Known is the last batch that had been executed when the host checked the client's rights.
	Known uint64
}

// Executed reports that batch N was executed.
type Executed struct {
	N       uint64
	Windows []Window       // Windows covers the clients in the batch and the clients that it evicted.
	Skipped []int          // Skipped holds the indexes of the groups whose clients lacked the right, in ascending order.
	Revoked []string       // Revoked holds the names and owners that lose rights after this batch.
	Costs   []cputime.Cost // Costs covers the requests that ran for the first time. It is empty unless clients have keys.

	// OverQuota holds those of Skipped whose signers had the right to submit, but no client id or number to spare.
	OverQuota []int
	// Next is the next epoch once it has been ordered, or nil. It may be replaced but is never modified.
	Next *message.Epoch
	// StateBytes is the approximate size of the application's state after the batch.
	StateBytes int

	// WakeUS is the earliest time on the primary's clock at which the next batch would fire one of the application's
	// timers, in microseconds since 1970. It is 0 if there are no timers.
	WakeUS int64
	// Clock is the agreed time after the batch.
	Clock Clock
	// Fired reports whether the batch fired any timers.
	Fired bool
	// Timers says what they have used.
	Timers cputime.TimerUsage
}

// Window is the state of one client in the client table after a batch.
type Window struct {
	Client string
	Gone   bool // Gone reports whether the client was evicted from the client table.
	Low    uint64
	// Bits has bit x mod W set for each executed number x in [Low, Low+W). The core copies it.
	Bits []uint64
}
