package replica

import (
	"bytes"
	"cmp"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/gateway"
)

// An empty answer is never signed. Whoever gathers the signatures could otherwise name a wrong batch, and pass off the
// true but useless answer as all there is to know.
var errNothingToList = status.Error(codes.FailedPrecondition, "this replica cannot list any result of the group, "+
	"because they are too large or have left its history: send each request alone, as docs/internals/answers.md describes")

// draftGroup completes the draft of the answer for a group, which batch q.Batch has executed. It runs on the executor.
func (b served) draftGroup(d *gateway.Draft, q *message.FetchSignature) error {
	query, err := signedanswer.ParseGroupQuery(q.Op)
	if err != nil {
		return err
	}

	writes := b.writesOf(query, q.Batch)
	if len(writes) == 0 {
		return errNothingToList
	}

	outcome := signedanswer.GroupOutcome{Batch: q.Batch}
	for i := range writes {
		outcome.Entries = append(outcome.Entries, writes[i].GroupEntry)
		d.Results = append(d.Results, writes[i].result)
	}
	_, d.Next = b.exec.Engine.ClientInfo(query.Client)
	b.setAnswer(d, q, "", outcome.Bytes())
	return nil
}

// A groupedWrite is an entry of the answer for a group, with the result that travels beside it.
type groupedWrite struct {
	signedanswer.GroupEntry
	result []byte
}

// writesOf returns those operations of a query that batch n has executed, in ascending order, as far as their results
// are known and fit into a response.
func (b served) writesOf(query signedanswer.GroupQuery, n uint64) (writes []groupedWrite) {
	room := signedanswer.MaxGroupResults
	for item := range b.exec.Engine.Items(n) {
		if !item.Applied() || item.Group.Session != query.Session || string(item.Group.Client) != query.Client {
			continue
		}
		if _, asked := slices.BinarySearch(query.Numbers, item.Number); !asked {
			continue
		}

		result, known := b.resultOf(item, query)
		if !known || len(result) > room {
			continue
		}

		room -= len(result)
		entry := signedanswer.GroupEntry{
			Number:  item.Number,
			Request: signedanswer.RequestDigest(b.cluster, &item.Request),
			Result:  b.cluster.ValueDigest(result),
		}
		writes = append(writes, groupedWrite{GroupEntry: entry, result: bytes.Clone(result)})
	}

	// A session's groups need not be in the order of their numbers.
	slices.SortFunc(writes, func(x, y groupedWrite) int { return cmp.Compare(x.Number, y.Number) })
	return writes
}

// resultOf returns the result of an executed operation. The history keeps only the digest of a long one, which the
// client table may still have.
func (b served) resultOf(item *archive.Item, query signedanswer.GroupQuery) (result []byte, known bool) {
	if item.Known && !item.Result.Tombstone {
		return item.Result.Value, true
	}

	stored, _ := b.exec.Engine.Lookup(query.Client, query.Session, item.Number)
	return stored.Value, stored.Status == request.StatusOK && !stored.Tombstone
}
