package replay

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

func fingerprint(b *execution.Block) uint64 { return binary.BigEndian.Uint64(b.Digest[:]) }

// AppendFingerprints appends what the answer log keeps of the batch that the engine has just executed.
func AppendFingerprints(list []uint64, e *execution.Engine, blocks []execution.Block) []uint64 {
	for i := range blocks {
		list = append(list, fingerprint(&blocks[i]))
	}
	if events := e.EventsFingerprint(); events != 0 {
		list = append(list, events)
	}
	return list
}

// ChangedAnswer describes the first way in which the batch that the engine has just executed differs from an earlier
// run. It returns the empty string if there is none.
func ChangedAnswer(earlier *storage.Answers, e *execution.Engine, blocks []execution.Block) string {
	for i := range blocks {
		b := &blocks[i]
		if i < len(earlier.Blocks) && earlier.Blocks[i] == fingerprint(b) {
			continue
		}
		which := fmt.Sprintf("request %d", b.Results[0].Number)
		if n := len(b.Results); n > 1 {
			which = fmt.Sprintf("one of the %d requests from %d to %d", n, b.Results[0].Number, b.Results[n-1].Number)
		}
		return fmt.Sprintf("batch %d gives a different answer than it did before, to %s of client %q",
			earlier.N, which, b.Client)
	}

	// A single further fingerprint is that of the events.
	switch rest := earlier.Blocks[len(blocks):]; {
	case slices.Equal(rest, AppendFingerprints(nil, e, nil)):
		return ""
	case len(rest) > 1:
		return fmt.Sprintf("batch %d answers fewer clients than it did before", earlier.N)
	default:
		return fmt.Sprintf("batch %d gives a different answer than it did before, to the followers of its events", earlier.N)
	}
}
