package gateway

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestOnlyItsIssuerKnowsTheKeyOfATicket(t *testing.T) {
	i := newIssuer()
	ticket, key := i.Issue()
	if i.Key(ticket) != key {
		t.Error("the issuer derives a different key")
	}
	if next, nextKey := i.Issue(); next == ticket || nextKey == key || newIssuer().Key(ticket) == key {
		t.Error("another client or replica has the same key")
	}
}

func TestTicketsThatShareAPlaceKeepTheirKeys(t *testing.T) {
	i := newIssuer()
	for _, ticket := range []message.Ticket{{}, {15: 1}, {15: 1}, {}, {15: 2}} {
		if want := i.secret.Derive(ticket); i.Key(ticket) != want {
			t.Errorf("ticket %x has no key, or the same key as another ticket", ticket)
		}
	}
}
