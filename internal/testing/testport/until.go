package testport

import (
	"testing"
	"time"
)

// Patience is how long a test waits for something before it fails. It only turns a hang into a failure.
const Patience = 3 * time.Minute

// Until polls holds until it returns true, on the real clock or on the fake one. If that takes longer than Patience,
// the test fails with a message that includes what.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	end := time.Now().Add(Patience)
	for pause := time.Millisecond; !holds(); pause = min(2*pause, 100*time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out after %v waiting for this condition: %s", Patience, what)
		}
		time.Sleep(pause)
	}
}
