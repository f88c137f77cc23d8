package command

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
)

// clearScreen is the escape sequence that clears a terminal and moves the cursor to the top.
const clearScreen = "\x1b[H\x1b[2J"

// watchStatus prints the status immediately and then after each tick, until ctx ends. It carries on if replicas do not
// answer, since the table shows that. If summarise is set, the summary follows whenever it has changed or been erased.
func (p *program) watchStatus(
	ctx context.Context, c *cluster, ticks <-chan time.Time, show statusView, summarise bool,
) error {
	client, err := c.admin()
	if err != nil {
		return err
	}
	var before *pbftclient.Status
	var shown []string
	for {
		s, err := client.Status(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if c.outdated() {
			return c.Unconfirmed
		}

		own := c.restrictToOwn(s)
		out, err := show(s, before)
		if err != nil {
			return err
		}
		if cli.IsTerminal(p.stdout) {
			out = append([]byte(clearScreen), out...)
			shown = nil
		}
		if err := p.print(out); err != nil {
			return err
		}

		if summarise && !own {
			if summary := c.summarise(s); !slices.Equal(summary, shown) {
				p.noteAll(summary)
				shown = summary
			}
		}

		before = s
		select {
		case <-ticks:
		case <-ctx.Done():
			return nil
		}
	}
}

// transferText describes the progress of a replica's state transfer, or returns "" if there is none. before is the
// replica's previous status, or nil. The rate is measured since that status if possible, and otherwise since the
// transfer began.
func transferText(s, before *pbftv1.GetStatusResponse) string {
	n := s.GetInstalling()
	x := s.GetStateTransfer()
	if n == 0 || x == nil {
		return ""
	}
	if x.GetPieces() == 0 {
		return fmt.Sprintf("fetching the state at %d: comparing it with its own", n)
	}

	done := x.GetPiecesDone()
	bytes := x.GetBytes()
	ms := x.GetElapsedMs()
	text := fmt.Sprintf("fetching the state at %d: %d %%, %s", n, 100*done/x.GetPieces(), megabytes(float64(bytes)))

	if old := before.GetStateTransfer(); before.GetInstalling() == n && old.GetElapsedMs() < ms &&
		old.GetBytes() < bytes && old.GetPiecesDone() < done {
		done -= old.GetPiecesDone()
		bytes -= old.GetBytes()
		ms -= old.GetElapsedMs()
	}
	if done == 0 || ms == 0 {
		return text
	}

	left := time.Duration(float64(x.GetPieces()-x.GetPiecesDone()) / float64(done) *
		float64(ms) * float64(time.Millisecond))
	return fmt.Sprintf("%s at %s/s, %v left", text, megabytes(float64(bytes)*1000/float64(ms)), left.Round(time.Second))
}

func megabytes(bytes float64) string { return fmt.Sprintf("%.1f MB", bytes/1e6) }
