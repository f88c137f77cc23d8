package replica

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Acts implements gateway.Member.
func (b served) Acts(ctx context.Context, after uint64) ([]request.Act, uint64, error) {
	type answer struct {
		page  []request.Act
		total uint64
	}

	a, err := inspectExecutor(ctx, b.exec, func(e *execution.Engine) (a answer) {
		a.page, a.total = e.Acts(after)
		return a
	})
	return a.page, a.total, err
}

// maxActLines is the number of acts of one key that are logged in a minute. Without a limit for each key, one party
// could fill the other organisations' logs, or crowd the others' acts out of the queue of log lines.
const maxActLines = 600

// An actLog writes administrative acts to the replica's log. Only the executor uses it.
type actLog struct {
	since time.Time
	lines map[string]int // lines counts the acts of each key since that time.
}

// write logs the acts of a batch. replayed is set if this replica may have logged them before it was restarted.
func (l *actLog) write(log *slog.Logger, acts []request.Act, replayed bool) {
	for i := range acts {
		if time.Since(l.since) >= time.Minute {
			l.since = time.Now()
			l.lines = make(map[string]int)
		}

		a := &acts[i]
		l.lines[a.By]++
		if n := l.lines[a.By]; n <= maxActLines {
			log.Info("administrative act", append(actFields(a), "replayed", replayed)...)
		} else if n == maxActLines+1 {
			log.Warn("a key acts too often for all of its acts to be logged; pbft audit lists those that take effect",
				"by", a.By, "lines_per_minute", maxActLines)
		}
	}
}

func actFields(a *request.Act) []any {
	fields := []any{"kind", a.Kind, "batch", a.Batch}
	if a.Serial != 0 {
		fields = append(fields, "serial", a.Serial)
	}

	changes := make([]string, len(a.Changes))
	for i, d := range a.Changes {
		changes[i] = d.String()
	}

	for _, f := range [][2]string{
		{"client", a.Client}, {"by", a.By}, {"holder", a.Holder}, {"proposal", a.Proposal},
		{"approvals", strings.Join(a.Approvals, ",")}, {"changes", strings.Join(changes, "; ")},
		{"organisations", a.Organisations}, {"reason", a.Reason},
	} {
		if f[1] != "" {
			fields = append(fields, f[0], escape.Printable(f[1]))
		}
	}
	return fields
}
