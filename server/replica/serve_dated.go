package replica

import (
	"time"

	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/gateway"
)

// draftDated completes the draft of a dated receipt. It runs on the executor.
func (b served) draftDated(draft *gateway.Draft, question *message.FetchSignature) error {
	engine := b.exec.Engine
	batch := max(question.Batch, 1) // There is no batch 0.
	r, result, err := engine.ReceiptIn(batch, string(question.Op), question.Number)
	if err != nil {
		return err
	}
	receipt, _ := b.draftReceipt(&unsignedReceipt{receipt: r, result: result})

	for record := range engine.Records(batch, batch, false) {
		dated := signedanswer.DatedReceipt{Receipt: receipt, AgreedUS: record.TimeUS}
		b.setAnswer(draft, question, "", dated.Encode(b.cluster))

		// The history holds only executed batches, so this clock is read after the execution, whatever the primary did.
		draft.TimeUS = time.Now().UnixMicro()
		return nil
	}
	return errNotCurrent
}
