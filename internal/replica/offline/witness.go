package offline

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
)

// A Testimony is what a replica's own log says about the votes that the replica has sent. Votes are synced before they
// are sent, so an intact log also shows which ones it has not sent, even after a power cut.
type Testimony struct {
	Log        *Tail  // Log includes any idle batches at its end.
	Claimed    uint64 // Claimed is the last batch before those idle ones.
	Prepared   uint64 // Prepared is the highest batch that the replica has prepared in any view, or seen committed.
	Executable uint64 // Executable is the last batch before the first gap or missing body.
	Voters     []int  // Voters lists the voters of the epoch in which the log ends.
	Halted     bool   // Halted is set if the replica has halted, and has committed nothing since.

	// Lost is set if the replica has lost votes, which makes its testimony worthless. It is not encoded.
	Lost bool
}

// Refutes reports whether the testimonies, by replica, show that a batch was never committed, even if f of them are
// false. voters lists the voters of the batch's epoch. docs/internals/recovery.md has the proof.
func Refutes(witnesses map[int]*Testimony, voters []int, batch TailBatch) bool {
	var unaccepted, unprepared int
	for i, w := range witnesses {
		switch {
		case !slices.Contains(voters, i):
		case w.Log.excludes(batch):
			unaccepted++
			unprepared++
		case w.Prepared < batch.N:
			unprepared++
		}
	}

	// An early commit takes the Prepares of all voters, and a classic one the Commits of a quorum.
	n := len(voters)
	f := protocol.MaxFaulty(n)
	return unaccepted > f && unprepared > n-protocol.Quorum(n)+f
}

// Equal reports whether two testimonies say the same. other may be nil.
func (w *Testimony) Equal(other *Testimony) bool {
	return other != nil && bytes.Equal(w.Append(nil), other.Append(nil))
}

// Append appends the encoding of w, which is part of a vote. It contains no requests.
func (w *Testimony) Append(b []byte) []byte {
	b = crypto.AppendU64(b, w.Claimed)
	b = crypto.AppendU64(b, w.Prepared)
	b = crypto.AppendU64(b, w.Executable)

	var halted byte
	if w.Halted {
		halted = 1
	}
	b = append(b, halted)

	var voters uint64
	for _, i := range w.Voters {
		voters |= 1 << i
	}
	b = crypto.AppendU64(b, voters)
	return crypto.AppendBytes(b, w.Log.Append(nil))
}

// ParseTestimony decodes what Append has encoded.
func ParseTestimony(data []byte) (*Testimony, error) {
	in := crypto.NewReader(data)
	w := &Testimony{Claimed: in.U64(), Prepared: in.U64(), Executable: in.U64()}
	halted := in.U8()
	voters := in.U64()
	log, err := ParseTail(in.Bytes())
	if err := cmp.Or(in.Done(), err); err != nil {
		return nil, err
	}
	if halted > 1 || voters == 0 || w.Prepared < log.Committed || max(w.Claimed, w.Executable) > log.Last() {
		return nil, errors.New("it contradicts itself")
	}

	w.Log = log
	w.Halted = halted == 1
	for i := range protocol.MaxReplicas {
		if voters&(1<<i) != 0 {
			w.Voters = append(w.Voters, i)
		}
	}
	return w, nil
}
