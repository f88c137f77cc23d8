package wal

import "github.com/pbft-go/pbft/server/internal/storage/file"

const (
	// calmAfter is the number of consecutive frames of one block after which a burst counts as over.
	calmAfter = 16
	// zeroAhead is the number of bytes that one write then prepares.
	zeroAhead = 128 * file.Block
)

// A reservation describes the current segment if its blocks were only reserved (see Options.create). The first write
// to such a block has to sync the file system's metadata too. That hardly matters to the large frames of a burst, but
// it would slow down thousands of small ones afterwards. The zero value is for a segment that needs no zeros.
type reservation struct {
	from, to int64 // The blocks between these offsets have not been prepared.
	small    int   // small counts the frames of one block since the last larger one.
}

// pad returns what to write at the given offset: the frame, and now and then zeros in the place of later frames.
func (r *reservation) pad(frame []byte, offset int64) []byte {
	if len(frame) > file.Block {
		r.small = 0
		return frame
	}

	r.small++
	if r.small < calmAfter || offset < r.from || offset >= r.to {
		return frame
	}

	r.from = min(offset+zeroAhead, r.to)
	padded := file.Aligned(int(r.from - offset))
	copy(padded, frame)
	return padded
}
