package quorum

import "testing"

func TestAReadNeedsAWeakQuorumAtABatchThatAQuorumDoesNotExceed(t *testing.T) {
	v := Everybody(4)
	var r Read[string]
	expect := func(when string, wantBatch, wantN uint64) {
		t.Helper()
		batch, _ := r.Batch(v)
		n, _, _ := r.Latest(v)
		if batch != wantBatch || n != wantN {
			t.Fatalf("%s: Batch = %d and Latest = %d, want %d and %d", when, batch, n, wantBatch, wantN)
		}
	}
	r.AddCurrent(0, 5, "old")
	r.AddCurrent(1, 5, "old")
	expect("two replicas may be a liar and one that lags", 0, 0)
	r.AddCurrent(2, 1000, "invented")
	expect("a liar may raise the batch", 1000, 0)
	r.AddPast(2, 1000, "invented")
	r.AddPast(4, 1000, "invented")
	expect("neither repeating an answer nor a replica without a vote counts", 1000, 0)
	r.AddCurrent(3, 7, "new")
	expect("a late answer lowers the batch", 7, 0)
	r.AddPast(2, 7, "other")
	expect("the results differ", 7, 0)
	r.AddPast(0, 7, "new")
	expect("f+1 agree", 7, 7)
}
