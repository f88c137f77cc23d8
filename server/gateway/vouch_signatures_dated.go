package gateway

import (
	"context"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// addClocks adds further signatures to a dated receipt that has enough to be valid, as far as they arrive in time. A
// faulty signer could otherwise answer first, and make the time useless with a clock that is far ahead.
func (p *poll) addClocks(ctx context.Context, r *round, d *Draft, signed quorum.Set, patience time.Duration) {
	if d.Answer.GetSubject() != pbftv1.Subject_SUBJECT_DATED_RECEIPT {
		return
	}

	late := time.After(patience + time.Second)
	for r.open != 0 && signed.Len() < signedanswer.Wanted(d.Anchor, d.Answer) {
		select {
		case m := <-p.arriving:
			p.hear(&m)
			if !signed.Has(m.peer) && p.confirms(r, m) {
				addSignature(d, m)
				signed = signed.With(m.peer)
			}
		case <-late:
			return
		case <-ctx.Done():
			return
		}
	}
}
