package sim

import "github.com/pbft-go/pbft/internal/protocol/request"

// receiptEvery is the sampling interval for receipts. Only one answer in this many is checked, because a
// replica may have to read the receipt from disk.
const receiptEvery = 8

// checkReceipts checks that every correct replica that knows an accepted answer would sign the same receipt,
// containing the client's operation and its result (I23). It follows that f+1 equal receipts are correct.
func (k *checker) checkReceipts(c *client, r *operation, o *outcome) {
	if r.number%receiptEvery != 0 {
		return
	}
	want := request.Receipt{
		Client: c.name, Number: r.number, Kind: r.request().Kind, Op: r.op, N: o.n,
		Result: clusterID.ValueDigest(o.value),
	}
	for _, h := range k.w.hosts {
		if h.liar != nil || h.down || h.engine == nil || h.engine.LastExecuted() < o.n {
			continue
		}
		got, result, err := h.engine.Receipt(c.name, r.number)
		if err != nil || result.Status != request.StatusOK {
			continue // The replica no longer has the outcome or the batch.
		}
		k.w.cover.add("receipts")
		want.Epoch = got.Epoch
		if string(got.Append(nil, clusterID)) != string(want.Append(nil, clusterID)) {
			k.fail("I23", "replica %d would sign the receipt %+v, want %+v", h.id, got, want)
		}
	}
}
