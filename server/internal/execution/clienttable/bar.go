package clienttable

import "github.com/pbft-go/pbft/internal/protocol/request"

// Bar keeps a key from ever being granted again, like one that has revoked itself. The entry is written under every
// version of the rules, but takes effect only from rules.GuardedGrantsSince on.
func (t *Table) Bar(key request.Key) {
	if entry := revocationKey(key[:]); t.number(entry) == 0 {
		t.setNumber(entry, 1)
	}
}
