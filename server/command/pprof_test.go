//go:build !quick

package command

import (
	"cmp"
	"log/slog"
	"net/http"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestPprofRefusesWebPagesAndReplies(t *testing.T) {
	addr := testport.Addr(testport.Reserve(t))
	stop, err := servePprof(addr, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for header, want := range map[[2]string]int{
		{"Host", "site.example"}:          http.StatusForbidden,
		{"Sec-Fetch-Site", "cross-site"}:  http.StatusForbidden,
		{"User-Agent", "pbft"}:            http.StatusForbidden,
		{"Sec-Fetch-Site", "same-origin"}: http.StatusOK,
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+"/debug/pprof/cmdline", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set(header[0], header[1])
		r.Host = cmp.Or(r.Header.Get("Host"), addr)
		response, err := testport.Transport().RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("with the header %q: got status %d, want %d", header, response.StatusCode, want)
		}
	}
}
