package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestARefusedNumberSaysWhichOnesAreFree(t *testing.T) {
	p := start(t)
	p.curl(t, "/request", `{"id":[900,7],"data":"x"}`)
	p.locked(func() { p.low = 5 })
	for _, url := range []string{"", `"client_url":"http://localhost/",`} {
		for number, want := range map[int]string{
			4: "may have been executed before",
			7: "was not executed",
		} {
			a := p.curl(t, "/request", fmt.Sprintf(`{"id":[900,%d],%s"data":"y"}`, number, url))
			if !strings.Contains(a.body, want) ||
				!strings.Contains(a.body, "use 8 or higher, or an unused number from 5 on") {
				t.Errorf("number %d: got %d %s, want an explanation and the free numbers", number, a.status, a.body)
			}
		}
	}
}

func TestNoRequestUsesUpItsClientsNumbers(t *testing.T) {
	const half = 1 << 52
	p := start(t)
	for _, x := range []struct {
		number uint64
		status int
	}{
		{request.MaxNumber, 400},
		{half, 400},
		{half - 1, 200},
		{half, 200}, // A client may go past the middle one step at a time.
		{request.MaxNumber, 400},
		{half + 1<<20 + 1, 400},
		{half + 1<<20, 200},
	} {
		a := p.curl(t, "/request", fmt.Sprintf(`{"id":[900,%d],"data":"x"}`, x.number))
		if a.status != x.status || x.status == 400 && !strings.Contains(a.body, "the highest number allowed now is") {
			t.Errorf("number %d: got %d %s, want 400 with the limit only if the number leaps too far",
				x.number, a.status, a.body)
		}
	}
}

func TestNoStreamUsesUpItsClientsNumbers(t *testing.T) {
	p := start(t)
	s := p.session(t)
	s.send(wire.SessionRequest{
		Opens: []wire.Open{{Handle: 1, Client: "shop", Session: 77}},
		Groups: []wire.Group{{Handle: 1, Requests: []request.Request{{Number: request.MaxNumber, Kind: request.KindOperation,
			ClientTime: request.NoClientTime}}}},
	})
	s.receive()
	if len(s.in.Refusals) != 1 ||
		!strings.Contains(s.in.Refusals[0].Message, "the highest number allowed now is 4503599627370495") {
		t.Errorf("got %+v, want one refusal that names the highest number allowed", s.in)
	}
}
