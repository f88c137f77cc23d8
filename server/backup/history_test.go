package backup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/testing/forge"
)

func TestOnlyAFormerClustersBatchMayHaveALaterEpochThanTheState(t *testing.T) {
	c := parse(t, nil, "")
	const unattested = "f+1 voters" // This is the next check, which no batch here passes.
	for _, test := range []struct {
		cluster crypto.ClusterID
		epoch   uint64
		want    string
	}{
		{c.ClusterID, 2, unattested},
		{c.ClusterID, 3, "belongs to a later epoch than the state"},
		{crypto.ClusterID{1}, 3, unattested},
	} {
		s := newSection(&Header{Cluster: c.ClusterID, Agreed: c.Agreed(), State: message.State{Epoch: 2, N: 8}})
		s.records = 1
		r := archive.Record{
			Parts: 1 << archive.Batch, Cluster: test.cluster, Header: message.Header{Epoch: test.epoch, N: 5}, Null: true,
		}
		if _, _, err := s.read(kindBatch, 1, r.Append(nil, c.ClusterID)); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("epoch %d of cluster %v: got %v, want %q", test.epoch, test.cluster, err, test.want)
		}
	}
}

// withHistory returns a backup with one altered batch, which two replicas attest, and the error of its writer.
func withHistory(t *testing.T, c *config.Config, alter func(*archive.Record)) (b []byte, refusal error) {
	b, e := fileOf(t, c, nil, nil, HistoryFormat)
	state, err := NewReader(bytes.NewReader(b), c)
	for err == nil {
		_, err = state.Next()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}

	record := slices.Collect(e.Records(1, 1, true))[0]
	alter(record)
	out := bytes.NewBuffer(b)
	w := state.AppendHistory(out, nil)
	for i := range 2 {
		a := &archive.Attestation{Replica: i, Held: []archive.Attested{{N: 1, Marks: record.Marks()}}}
		a.Range = archive.Range{First: 1, Last: 1}
		a.Sign(crypto.DevelopmentSigner(c.ClusterID, i), c.ClusterID, w.panel.State)
		w.Attest(a)
	}

	// An earlier release would have completed the file.
	if refusal = cmp.Or(w.Add(record), w.Close()); refusal != nil {
		w.write(kindEnd, w.sum.Sum(nil))
	}
	return out.Bytes(), refusal
}

func TestAnAttestedBatchMustAgreeWithTheCertifiedTree(t *testing.T) {
	c := parse(t, nil, "")
	for name, alter := range map[string]func(*archive.Record){
		"nothing":      func(*archive.Record) {},
		"an operation": func(r *archive.Record) { forge.Batch(r, "green") },
		"a result":     func(r *archive.Record) { r.Results[1]++ },
		"the time":     func(r *archive.Record) { r.TimeUS++ },
	} {
		b, written := withHistory(t, c, alter)
		r, err := NewReader(bytes.NewReader(b), c)
		for err == nil {
			_, err = r.Next()
		}
		verified := r.ReadHistory(func(*archive.Record) error { return nil })

		want := "contradicts the certified history tree at batch 1"
		if name == "nothing" {
			want = "<nil>"
		}
		if !strings.Contains(fmt.Sprint(written), want) || !strings.Contains(fmt.Sprint(verified), want) {
			t.Errorf("%s altered: writing gave %v, and verifying %v, want %q", name, written, verified, want)
		}
	}
}
