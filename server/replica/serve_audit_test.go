package replica

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOneKeyCannotCrowdOthersOutOfTheLog(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var out strings.Builder
		var l actLog
		log, flood := slog.New(slog.NewTextHandler(&out, nil)), []request.Act{{Kind: "grant", By: "flood"}}
		l.write(log, append(slices.Repeat(flood, 2*maxActLines), request.Act{Kind: "revoke", By: "other"}), false)
		time.Sleep(time.Minute)
		l.write(log, flood, false)
		for text, want := range map[string]int{"kind=grant": maxActLines + 1, "kind=revoke": 1, "too often": 1} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%d lines contain %q, want %d", got, text, want)
			}
		}
	})
}
