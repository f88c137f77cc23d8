//go:build !quick

package perfbudget

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// These constants describe the normal case. The configuration is the default, and a batch holds one group from each of
// four clients, with 250 requests of 64 bytes in each group.
const (
	clients      = 4
	groupSize    = 250
	batchSize    = clients * groupSize
	opSize       = 64
	keys         = 20_000
	session      = 7
	replicas     = 4
	interval     = 128 // interval is the number of batches between checkpoints.
	windowSize   = 4 * interval
	clientWindow = 1024
)

var (
	cluster = crypto.ClusterID{1}
	limits  = message.Limits{MaxBatch: 8192, MaxBatchBytes: 1 << 20}
)

func clientName(i int) string { return fmt.Sprintf("client-%d", i) }

// requests returns one client's requests for batch n. Batches are counted from 0.
func requests(client int, n uint64) []request.Request {
	list := make([]request.Request, groupSize)
	for i := range list {
		number := n*groupSize + uint64(i)
		list[i] = request.Request{
			Number: number, Kind: request.KindOperation, ClientTime: request.NoClientTime,
			Op: put((number*clients + uint64(client)) % keys),
		}
	}
	return list
}

// put returns a command of opSize bytes.
func put(key uint64) []byte {
	op := fmt.Appendf(make([]byte, 0, opSize), "put key-%06d ", key)
	return append(op, bytes.Repeat([]byte{'x'}, opSize-len(op))...)
}

// group returns what one client submits for batch n.
func group(tb testing.TB, client int, n uint64) request.GroupView {
	g := request.Group{Client: clientName(client), Session: session, Requests: requests(client, n)}
	view, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		tb.Fatal(err)
	}
	return view
}

// groups returns all groups of batch n.
func groups(tb testing.TB, n uint64) []request.GroupView {
	list := make([]request.GroupView, clients)
	for i := range list {
		list[i] = group(tb, i, n)
	}
	return list
}
