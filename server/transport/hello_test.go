package transport

import (
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/server/message"
)

// A peer of an earlier release would close its link if it were asked.
func TestOnlyAPeerThatSaysSoKnowsDatedReceipts(t *testing.T) {
	for _, earlier := range []bool{false, true} {
		p := newTap(t, 4, earlier)
		got, _ := p.exchange(toWire(&message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_DATED_RECEIPT)}))
		if len(got) != 1 {
			t.Errorf("the transport has delivered %v, want the question", got)
		}
		if dates := private.Of(p.node.Transport)(1); dates == earlier || !p.node.Signs(1) {
			t.Errorf("a peer of an earlier release (%t) is taken to know dated receipts (%t)", earlier, dates)
		}
	}
}

func TestAHelloIsProvisionalOnlyUntilAnEpochIsProven(t *testing.T) {
	o := Options{Config: testConfig(t, ""), Index: 0, Verifier: testVerifier(), Limits: testLimits}
	private.Set(&o, true)
	own, err := New(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	wantProvisional := func(want bool) {
		t.Helper()
		if h, err := parseHello(own.epoch.Load().hellos[1]); err != nil || h.GetProvisional() != want {
			t.Errorf("got provisional %t and error %v, want %t", h.GetProvisional(), err, want)
		}
	}

	wantProvisional(true)
	if err := own.SetEpoch(nextEpoch()); err != nil {
		t.Fatal(err)
	}
	wantProvisional(false)
}
