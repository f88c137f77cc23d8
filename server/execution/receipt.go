package execution

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/request"
)

// Receipt returns the result of a request and, if the request was executed, a receipt for the replica to sign. The
// operation in the receipt is taken from the batch that executed it, because someone could have submitted a different
// one under the same number.
func (e *Engine) Receipt(client string, number uint64) (r request.Receipt, result request.Result, err error) {
	result, _ = e.Lookup(client, 0, number)
	if result.Status != request.StatusOK {
		return r, result, nil
	}
	r = request.Receipt{
		Epoch: e.epochs.number(&e.cfg), Client: client, Number: number, N: result.N,
		Result: request.OutcomeOf(e.cfg.Cluster, &result).Digest,
	}
	for x := range e.batches(result.N, true) {
		if x.Header.N != result.N {
			break
		}
		for _, q := range x.decode() {
			if q.Executed && q.Client == client && q.Number == number {
				r.Kind, r.Op = q.Kind, q.Op
				return r, result, nil
			}
		}
	}
	return r, result, fmt.Errorf("this replica cannot tell which operation had number %d, because batch %d is not in "+
		"its history, which is limited by history_keep and begins anew after a restore", number, result.N)
}
