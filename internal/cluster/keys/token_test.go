package keys

import (
	"crypto/ed25519"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
)

func TestATokenIsValidForOneReplicaAndAShortTime(t *testing.T) {
	key, replica, other := newKey(t, 1), Public(newKey(t, 2)), Public(newKey(t, 3))
	cluster, now := crypto.ClusterID{1}, time.Unix(1_800_000_000, 0)
	good := MakeToken(key, cluster, replica, now.Add(time.Minute))
	// The first 96 characters after the prefix are the signed fields.
	withSignatureOf := func(fields, signed string) string {
		return fields[:len(TokenPrefix)+96] + signed[len(TokenPrefix)+96:]
	}
	for _, test := range []struct{ name, text, want string }{
		{"valid", good, ""},
		{"padded", good + "==", ""},
		{"from a clock that is ahead", MakeToken(key, cluster, replica, now.Add(MaxTokenLife+tokenSkew)), ""},
		{"expired", MakeToken(key, cluster, replica, now), "expired at 2027-01-15T08:00:00Z"},
		{"in milliseconds", MakeToken(key, cluster, replica, time.Unix(now.UnixMilli(), 0)),
			"must expire within 3600 seconds"},
		{"with all bits of the time set", MakeToken(key, cluster, replica, time.Unix(-1, 0)), "must expire within"},
		{"for another replica", MakeToken(key, cluster, other, now.Add(time.Minute)),
			"is for the replica with the key"},
		{"redirected", withSignatureOf(good, MakeToken(key, cluster, other, now.Add(time.Minute))),
			"signature is not valid"},
		{"prolonged", withSignatureOf(MakeToken(key, cluster, replica, now.Add(time.Hour)), good),
			"signature is not valid"},
		{"of another cluster", MakeToken(key, crypto.ClusterID{2}, replica, now.Add(time.Minute)),
			"signature is not valid"},
		{"truncated", good[:100], "followed by 182 characters"},
		{"in plain base64", good[:50] + "+" + good[51:], "base64url"},
	} {
		token, err := ParseToken(test.text)
		if err == nil {
			err = token.Check(replica, now)
		}
		if err == nil {
			err = token.Verify(cluster)
		}
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", test.name, err, test.want)
		}
	}
}

func FuzzToken(f *testing.F) {
	key, now := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), time.Unix(1_800_000_000, 0)
	f.Add(MakeToken(key, crypto.ClusterID{}, Public(key), now.Add(time.Minute)))
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseToken(text)
		if err != nil || token.Check(Public(key), now) != nil {
			return
		}
		if life := token.Expires.Sub(now); life <= 0 || life > MaxTokenLife+tokenSkew ||
			!token.Replica.Equal(Public(key)) {
			t.Errorf("the invalid token %q was accepted, with a lifetime of %v", text, life)
		}
	})
}
