package consensus

import "testing"

// No vote waits for a save, so the state on disk may be older than several epochs.
func TestSection5_5_NullBatchesOfEarlierEpochsAreReplayed(t *testing.T) {
	c := testConfig(4, 1)
	y, err := NewRecovery(c, testSigner(c.Cluster, 1), Restored{N: 62})
	if err != nil {
		t.Fatal(err)
	}
	take := func(r Record) {
		t.Helper()
		if err := y.Take(&r); err != nil {
			t.Fatal(err)
		}
	}
	epochOf := func(n uint64) uint64 { return (n - 1) / 64 }
	for n := uint64(63); n <= 3*64; n++ {
		certified := signedStart(1, 0, 0, 2, 3).Certificate // This certificate moves the window.
		certified.Votes[0].Epoch, certified.Votes[0].N, certified.Votes[0].Boundary =
			epochOf(n), (n-1)/c.Interval*c.Interval, 0
		take(Record{Kind: RecStable, N: certified.N(), Certificate: &certified})
		take(Record{Kind: RecCommitted, N: n, Digest: c.Cluster.NullDigest(epochOf(n), n)})
		if n%64 == 0 {
			take(Record{Kind: RecEpoch, N: n, View: n / 64, Replica: 1, Selected: true, Msg: signedStart(n/64, 0, 0, 2, 3)})
		}
	}
	var out Effects
	y.Replica().Step(&Input{Kind: InStart}, &out)
	if len(out.Execs) != 3*64-62 {
		t.Fatalf("%d batches are replayed, want %d", len(out.Execs), 3*64-62)
	}
	for _, x := range out.Execs {
		if x.Epoch != epochOf(x.N) {
			t.Fatalf("batch %d is replayed in epoch %d, want %d", x.N, x.Epoch, epochOf(x.N))
		}
	}
}
