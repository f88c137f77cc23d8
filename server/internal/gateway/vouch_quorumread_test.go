package gateway

import (
	"testing"
	"time"
)

func TestAReadThatNobodyHasAnsweredIsNotOrderedEarly(t *testing.T) {
	for answers, wantWaiting := range []bool{true, false} {
		s, _ := withPeers(t)
		read := &quorumRead{members: s.members.Load(), answers: answers, done: func(*quorumRead, bool) {}}
		s.reads.measured = true
		s.reads.byID[0] = read

		if waiting := s.reads.expire(read.began.Add(time.Second)); waiting != wantWaiting || read.asked != 0 {
			t.Errorf("with %d answers after a second, waiting=%t and the peers %b were asked", answers, waiting, read.asked)
		}
		if s.reads.expire(read.began.Add(maxReadTimeout + 1)) {
			t.Errorf("with %d answers, the read outlasted the longest timeout", answers)
		}
	}
}
