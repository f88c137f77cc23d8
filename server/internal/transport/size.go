package transport

import "github.com/pbft-go/pbft/internal/protocol/message"

// Upper bounds for the encoded size of messages, in bytes.
const (
	sizeFew            = 160     // a message with only scalars, a digest and a client id
	sizeCheckpoint     = 192     // a signed vote
	sizeDigest         = 34      // a digest in a list
	sizeViewChange     = 1 << 20 // an entire view change
	sizeIndex          = 5       // an index of a node or a piece
	sizeViewChangeRef  = 48      // a view change as a NewView names it
	sizeCommittedEntry = 56      // a sequence number and its digest
	sizeManifest       = 320     // the description of a state

	sizeStatus     = 512 + 8*message.StatusSpan     // the fixed fields, and a fixed64 for each accepted batch
	sizeIndexes    = message.MaxIndexes * sizeIndex // the longest list of indexes
	sizeNodePrints = 2 * message.MaxNodes           // the first two bytes of each node's digest
	sizeNodeBitmap = message.MaxNodes / 8           // one bit for each node

	// sizeAbridged leaves ample room for the certificate, so that a rebuilt view change is never too large to forward.
	sizeAbridged = sizeViewChange / 2
)

// sizeConfigured marks the kinds whose limit is maxMessage, which depends on the configuration.
const sizeConfigured = 0

// maxMessage is the size of the largest message in a frame.
func maxMessage(lim message.Limits) int {
	const margin = 4 << 10
	return sizeFew + max(lim.MaxBatchBytes, sizeViewChange) + margin
}

// maxMessages is the maximum number of messages in a frame. A correct sender cannot exceed it, because it counts every
// message as at least sizeFew bytes. The limit is needed because a message can take far more space in memory than on
// the wire.
const maxMessages = maxFrame / sizeFew

// maxReceived is the size of the largest frame; gRPC refuses larger ones.
func maxReceived(lim message.Limits) int { return frameRoom + max(maxFrame, maxMessage(lim)) }

// maxSize is the size limit for received messages of a kind.
func maxSize(num int, lim message.Limits) int {
	switch {
	case !isKnownKind(num):
		return sizeFew
	case kinds[num].most == sizeConfigured:
		return maxMessage(lim)
	}
	return kinds[num].most
}
