// Package log is the application that appends every operation to a log. It is the default, and returns the
// operation's zero-based position as a decimal number.
//
// The application does not store the operations, because the replicas keep the ordered log anyway. Its state is
// just the length of the log and a hash chain over it.
package log

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"github.com/pbft-go/pbft/server/statemachine"
)

// The keys of the state.
var (
	keyLength = []byte("length") // u64, big-endian
	keyChain  = []byte("chain")  // SHA-256(chain || operation), starting from 32 zero bytes
)

// Log is the log application.
type Log struct{}

// New returns a new log application.
func New() statemachine.StateMachine { return Log{} }

// Apply appends the operations.
func (Log) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	var length uint64
	if v, ok := st.Get(keyLength); ok {
		length = binary.BigEndian.Uint64(v)
	}
	var chain [sha256.Size]byte
	if v, ok := st.Get(keyChain); ok {
		copy(chain[:], v)
	}

	h := sha256.New()
	for i := range b.Ops {
		h.Reset()
		h.Write(chain[:])
		h.Write(b.Ops[i].Data)
		h.Sum(chain[:0])
		r.Append(func(buf []byte) []byte { return strconv.AppendUint(buf, length, 10) })
		length++
	}

	var buf [8]byte
	binary.BigEndian.PutUint64(buf[:], length)
	st.Put(keyLength, buf[:])
	st.Put(keyChain, chain[:])
}
