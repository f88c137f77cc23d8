package replay

import (
	"encoding/binary"
	"fmt"

	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/storage"
)

// Fingerprint returns what the answer log keeps of an answer.
func Fingerprint(b *execution.Block) uint64 { return binary.BigEndian.Uint64(b.Digest[:]) }

// ChangedAnswer describes the first answer of a batch that differs from an earlier run. It returns
// the empty string if there is none.
func ChangedAnswer(earlier *storage.Answers, blocks []execution.Block) string {
	for i := range blocks {
		b := &blocks[i]
		if i < len(earlier.Blocks) && earlier.Blocks[i] == Fingerprint(b) {
			continue
		}
		which := fmt.Sprintf("request %d", b.Results[0].Number)
		if n := len(b.Results); n > 1 {
			which = fmt.Sprintf("one of the %d requests from %d to %d", n, b.Results[0].Number, b.Results[n-1].Number)
		}
		return fmt.Sprintf("batch %d gives a different answer than it did before, to %s of client %q",
			earlier.N, which, b.Client)
	}
	if len(blocks) < len(earlier.Blocks) {
		return fmt.Sprintf("batch %d answers fewer clients than it did before", earlier.N)
	}
	return ""
}
