package clienttable

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestAQueryNeverDeniesWhatAnEvictedClientMayHaveExecuted(t *testing.T) {
	l := newLab(t, func(c *Config) { c.MaxClients = 2 })
	want := func(client string, number uint64, status request.Status) {
		t.Helper()
		if r, _ := l.Lookup(client, 0, number); r.Status != status {
			t.Errorf("number %d of %q is %v, want %v", number, client, r.Status, status)
		}
	}
	for _, client := range []string{"till", "a", "b"} {
		l.one(client, 1, "r")
	}
	want("till", 1, request.StatusExpired)
	want("new", 1, request.StatusNotExecuted)
	l.one("till", 2, "r")
	want("till", 1, request.StatusExpired)
	want("till", 2, request.StatusOK)
	want("b", 2, request.StatusNotExecuted)

	l = l.restarted()
	want("a", 1, request.StatusExpired)
	want("till", 1, request.StatusExpired)
	want("till", 2, request.StatusOK)
}
