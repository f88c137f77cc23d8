package message

import "testing"

// The previous epoch's keys may all have been replaced by now, so they must not be able to certify a different initial
// state for the new epoch. A view change with such a certificate would make the next primary halt.
func TestSection12_AnEpochHasOneFirstState(t *testing.T) {
	m := testEpochStart(nil, 1, 64)
	v, err := epochVerifier().EpochStart(m)
	if err != nil {
		t.Fatal(err)
	}
	m.State.LastTimeUS++
	m.certify(0, 2, 3)
	if v.Certificate(&m.Certificate) == nil {
		t.Error("the keys of the previous epoch can certify a different first state")
	}
}
