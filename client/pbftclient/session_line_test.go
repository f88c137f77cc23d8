package pbftclient

import "testing"

func TestOnlyRenewalsTakeTheEndOfTheWindow(t *testing.T) {
	const window = 64
	s := &Session{c: &Client{limits: clusterLimits{window: window}}}
	s.out.add(0).call = new(Call)

	for number := uint64(1); number < 2*window; number++ {
		renewal := s.hasRoom(number, false, true)
		chosen := s.hasRoom(number, true, false)
		ordinary := s.hasRoom(number, false, false)
		switch {
		case number >= window && (renewal || chosen || ordinary):
			t.Errorf("number %d is given out, although it is beyond the window", number)
		case number < window && (!renewal || !chosen):
			t.Errorf("number %d is refused to a renewal, or to a caller that has chosen it", number)
		case ordinary != (number < window-renewalNumbers):
			t.Errorf("for number %d and an ordinary write, got %t", number, ordinary)
		}
	}
}
