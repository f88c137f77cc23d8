package command

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/spf13/cobra"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
)

const mirrorHelp = `mirror prints the entries whose keys begin with PREFIX, or all of them, as one JSON
object per line. It works while others write. With --follow, it goes on to print every
put and delete. f+1 replicas confirm each line, and that none is missing, provided that
the replicas have keys. A key needs the right backup or, for kv, query or submit.

A line's "type" says what to do with a copy of the entries:
  reset    empty it, because a fresh copy follows; "reason" says why
  put      store "value" under "key"
  delete   remove "key"
  synced   the copy now equals the state after "batch"; store "mark" with it

Apply the lines in order: before a "synced", a key may appear more than once. To get
only what has changed since, pass the last "mark" to --from. docs/feeds.md has details.

Exit codes: 0 done; 1 too few replicas answer; 2 the command line is wrong; 3 the key
lacks the right, or the application cannot be mirrored.`

func (p *program) mirrorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "mirror [PREFIX]",
		Short:   "Print a consistent copy of the entries, and follow their changes",
		Long:    mirrorHelp,
		Example: p.names.Example("mirror weather/"),
		Args:    cli.Args(0, 1, "at most one prefix"),
	}
	follow := cmd.Flags().BoolP("follow", "f", false, "keep printing changes until interrupted")
	from := cmd.Flags().String("from", "", "continue the copy that has this `MARK` (default: make a fresh copy)")
	cli.JSONFlag(cmd) // The output is always JSON.

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix := ""
		if len(args) > 0 {
			prefix = args[0]
		}
		wanted, err := mirror.NewRequest(prefix, *from)
		if err != nil {
			return cli.Misused(err)
		}
		wanted.Once = !*follow

		return p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
			return p.printMirror(ctx, c, wanted)
		})(cmd, args)
	}
	return cmd
}

func (p *program) printMirror(ctx context.Context, c *cluster, wanted mirror.Request) error {
	client, err := c.client(c.clientOptions())
	if err != nil {
		return err
	}
	if _, err := awaitHead(ctx, client); err != nil {
		return err
	}

	source := private.Of(client).MirrorSource()
	if wanted.Once {
		source = impatientSource{Source: source, patience: mirrorTimeout}
	}

	var lines []byte
	err = mirror.Run(ctx, source, wanted, func(items []mirror.Item) error {
		lines = mirror.AppendLines(lines[:0], items)
		return p.print(lines)
	})
	if !wanted.Once && ctx.Err() != nil {
		return nil // An interrupt is the usual way to stop following.
	}
	return err
}

// mirrorTimeout is how long a copy that is to end waits for one answer.
const mirrorTimeout = time.Minute

// An impatientSource gives up on a question, or on a page of the changes, that too few replicas answer.
type impatientSource struct {
	mirror.Source
	patience time.Duration
}

func (s impatientSource) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	limited, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()

	answer, err := s.Source.Ask(limited, subject, op)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, s.giveUp(err)
	}
	return answer, err
}

func (s impatientSource) Changes(
	ctx context.Context, wanted feed.Selection, from feed.Cursor,
) iter.Seq2[feed.Page, error] {
	return func(yield func(feed.Page, error) bool) {
		limited, cancel := context.WithCancel(ctx)
		defer cancel()
		alarm := time.AfterFunc(s.patience, cancel)
		defer alarm.Stop()

		for page, err := range s.Source.Changes(limited, wanted, from) {
			if inTime := alarm.Stop(); err != nil && !inTime {
				err = s.giveUp(err)
			}
			if !yield(page, err) {
				return
			}
			alarm.Reset(s.patience)
		}
	}
}

func (s impatientSource) giveUp(cause error) error {
	return fmt.Errorf("too few replicas have answered within %v; \"pbft status\" shows which are down: %s",
		s.patience, cause.Error())
}
