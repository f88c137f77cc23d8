package execution

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Receipt returns the result of a request according to the client table and, if the request was executed, a receipt for
// the replica to sign. If the result has expired, the caller can search the history and call ReceiptIn.
func (e *Engine) Receipt(client string, number uint64) (r request.Receipt, result request.Result, err error) {
	result, _ = e.Lookup(client, 0, number)
	if result.Status != request.StatusOK {
		return r, result, nil
	}
	return e.ReceiptIn(result.N, client, number)
}

// ReceiptIn returns the receipt and the result of a request that batch n executed. The operation is taken from the
// batch, because someone could have submitted a different one under the same number.
//
// Earlier releases did not record every result in the history. If the client table lacks it too, the result is a
// tombstone with the zero digest, and the receipt proves only that the request was executed.
func (e *Engine) ReceiptIn(n uint64, client string, number uint64) (request.Receipt, request.Result, error) {
	result, _ := e.Lookup(client, 0, number)
	if result.Status != request.StatusOK || result.N != n {
		result = request.Result{Number: number, Status: request.StatusOK, N: n, Tombstone: true}
	}

	for item := range e.Items(n) {
		if !item.Executed || item.Number != number || string(item.Group.Client) != client {
			continue
		}

		if result.Tombstone && item.Known {
			result = item.Result
		}
		return request.Receipt{
			Epoch: e.epochs.number(&e.cfg), Client: client, Number: number, Kind: item.Kind, Op: item.Op, N: n,
			Result: request.OutcomeOf(e.cfg.Cluster, &result).Digest,
		}, result, nil
	}

	return request.Receipt{}, result, fmt.Errorf("this replica cannot tell which operation had number %d, "+
		"because batch %d is not in its history (see docs/operations.md#disks)", number, n)
}
