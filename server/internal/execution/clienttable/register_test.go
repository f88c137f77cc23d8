package clienttable

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestTheRecordDropsItsOldestEntries(t *testing.T) {
	var r Register
	change := request.Change{Settings: make([]byte, request.MaxSettings)}
	for i := range uint64(40) {
		r.MoveToRecord(NewProposal(request.Proposal{Serial: i + 1, Op: change.AppendOp(nil)}))
	}
	if size := len(r.Encode()); len(r.Record) != 31 || r.Record[30].Serial != 40 || size > rules.MaxRecordBytes {
		t.Errorf("the record has %d entries in %d bytes, want the newest 31 within MaxRecordBytes", len(r.Record), size)
	}
}
