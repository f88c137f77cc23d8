package setup

import (
	"encoding/base64"
	"testing"
)

// FuzzSealedVote checks that parseVote accepts only input of the right length, and decodes its fields faithfully.
func FuzzSealedVote(f *testing.F) {
	f.Add(make([]byte, 2+8+32+64))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseVote(base64.StdEncoding.EncodeToString(b), 1)
		if (err == nil) != (len(b) == 2+8+32+64) {
			t.Fatalf("parseVote of %d bytes returned %v, want success for exactly 106 bytes", len(b), err)
		}
		if err == nil && (m.Digest != [32]byte(b[10:42]) || m.Signature != [64]byte(b[42:]) || m.Epoch != 1) {
			t.Errorf("%x is read as %+v", b, m)
		}
	})
}
