package deployment

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/internal/history/archive"
)

// From rules.ProgramWritesSince on, each write of a program emits an event that records it. As an event, the record is
// undone with a failed call, and is certified, replayed, refilled and backed up with its batch. It shows a raw entry,
// so no follower of the events may get it. The topics and the encoding are part of the rules.

// These are the topics of the records. Programs cannot emit them.
const (
	PutTopic    = "program/put"
	DeleteTopic = "program/delete"
)

// IsWrite reports whether the topic of a program's event is that of a record.
func IsWrite[T string | []byte](topic T) bool {
	return string(topic) == PutTopic || string(topic) == DeleteTopic
}

// A Write is the data of a record.
type Write struct {
	Key []byte
	// Function is the name of the program's function that was called, unless that is apply, which has a client instead.
	Function []byte
	Client   []byte
	Number   uint64
	Value    []byte
}

// Encode returns the data of the write's event.
func (w *Write) Encode() []byte {
	const overhead = 16
	b := make([]byte, 0, overhead+len(w.Key)+len(w.Function)+len(w.Client)+len(w.Value))
	for _, field := range [][]byte{w.Key, w.Function, w.Client} {
		b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
	}
	return append(binary.BigEndian.AppendUint64(b, w.Number), w.Value...)
}

// ParseWrite is the inverse of Encode. The write aliases data. It reports false if data is malformed.
func ParseWrite(data []byte) (w Write, ok bool) {
	const numberSize = 8
	in := archive.Values{Rest: data}
	w.Key = in.Bytes()
	w.Function = in.Bytes()
	w.Client = in.Bytes()
	if len(in.Rest) < numberSize {
		return Write{}, false
	}

	w.Number = binary.BigEndian.Uint64(in.Rest)
	w.Value = in.Rest[numberSize:]
	return w, true
}
