package sim

import (
	"fmt"
	"io"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// tracer writes one line per event, if out is not nil.
type tracer struct{ out io.Writer }

// line writes a line that begins with the time.
func (t *tracer) line(w *world, format string, args ...any) {
	if t.out != nil {
		fmt.Fprintf(t.out, "%12.6f ", float64(w.now)/1e6)
		fmt.Fprintf(t.out, format+"\n", args...)
	}
}

// describe describes any message, including those that consensus.Describe does not know.
func describe(m message.Message) string {
	switch m := m.(type) {
	case *message.Reply:
		return fmt.Sprintf("reply %s#%d %s n%d", m.Client, m.Result.Number, m.Result.Status, m.Result.N)
	case *message.FetchReply:
		return fmt.Sprintf("fetch-reply %s#%d", m.Client, m.Number)
	case *message.FetchPieces:
		return fmt.Sprintf("fetch-pieces n%d of %d: %v from %d", m.N, m.Component, m.Indexes, m.Offset)
	case *message.Piece:
		return fmt.Sprintf("piece n%d of %d: %d, %d bytes", m.N, m.Component, m.Index, len(m.Data))
	}
	return consensus.Describe(m)
}
