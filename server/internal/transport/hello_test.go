package transport

import "testing"

func TestAHelloIsProvisionalOnlyUntilAnEpochIsProven(t *testing.T) {
	o := Options{Config: testConfig(t, ""), Index: 0, Verifier: testVerifier(), Limits: testLimits}
	o.Provisional = true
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
