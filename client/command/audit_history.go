package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/keyhistory"
)

const historyHelp = `history lists the changes of an entry of kv or of a program, oldest first, and ends.
Each line has the time, the organisation, the client and the number of the request, and
the value. Pass the client and the number to "pbft receipt" for a proof of the request.

f+1 replicas confirm each line, and that none is missing, provided that the replicas
have keys. If a part of the history has been trimmed or lost, a line says so in its
place. A key needs the right history and, for a program, also backup.

The replicas read their whole history, so a search can take minutes while they are busy.
It then shows its progress on standard error. docs/feeds.md#who-changed-an-entry has details.

Exit codes: 0 done, also with a gap; 1 too few replicas answer; 2 the command line is
wrong; 3 the key lacks a right, or the cluster keeps no such history.`

func (p *program) historyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "history KEY",
		Short:   "List who changed an entry, and when",
		Long:    historyHelp,
		Example: p.names.Example("history greeting"),
		Args:    cli.Args(1, 1, "a key"),
	}
	from := cmd.Flags().String("from", "",
		`begin at this batch, or after the line whose "resume" is this `+"`POSITION`"+` (default: the first batch)`)
	asJSON := cli.JSONFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		wanted, err := keyhistory.NewRequest([]byte(args[0]), *from)
		if err != nil {
			return cli.Misused(err)
		}
		return p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
			if err := c.checkKeyToRead(ctx, args[0], clusterview.AskTimeout); err != nil {
				return err
			}
			return p.printKeyHistory(ctx, c, wanted, *asJSON)
		})(cmd, args)
	}
	return cmd
}

func (p *program) printKeyHistory(ctx context.Context, c *cluster, wanted keyhistory.Request, asJSON bool) error {
	client, err := c.client(c.clientOptions())
	if err != nil {
		return err
	}
	if _, err := awaitHead(ctx, client); err != nil {
		return err
	}

	var text historyText
	var lines []byte
	err = keyhistory.Run(ctx, private.Of(client).MirrorSource(), wanted, func(items []keyhistory.Item) error {
		lines = lines[:0]
		for i, item := range items {
			switch {
			case item.Kind == keyhistory.Progress:
				p.names.Notef(p.stderr, "searched up to batch %d of %d", item.Searched, item.Last)
			case asJSON:
				lines = keyhistory.AppendLines(lines, wanted.Key, items[i:i+1])
			default:
				lines = append(append(lines, text.line(&item)...), '\n')
			}
		}
		return p.print(lines)
	})
	if errors.Is(err, keyhistory.ErrFuture) {
		return cli.Misused(err)
	}
	return err
}

// A historyText words the items of one search.
type historyText struct {
	gapEnd  uint64 // gapEnd is the last batch of the latest gap, or 0.
	changed bool   // changed is set if a change has been listed since then.
}

func (t *historyText) line(item *keyhistory.Item) string {
	switch item.Kind {
	case keyhistory.Gap:
		*t = historyText{gapEnd: item.Last}
		return fmt.Sprintf("batches %d to %d are missing: their changes are unknown", item.First, item.Last)
	case keyhistory.End:
		return t.summary(item)
	}
	t.changed = true

	who := "-  (" + item.Cause + ")"
	if item.Client != "" {
		client := item.Client
		if strings.ContainsFunc(client, unicode.IsSpace) { // A client chooses its ids, which must not pass for other fields.
			client = escape.ShellWord(client)
		}
		who = fmt.Sprintf("%s  %s %d", cmp.Or(item.Organisation, "-"), client, item.Number)
	}

	what := "delete"
	if item.Kind == keyhistory.Put {
		what = "put  " + string(item.Value)
	}
	when := time.UnixMicro(item.TimeUS).UTC().Format(time.RFC3339)
	return escape.Printable(when + "  " + who + "  " + what)
}

// summary returns the last line, which claims nothing about the batches that were missing or not searched.
func (t *historyText) summary(end *keyhistory.Item) string {
	searched := fmt.Sprintf("searched up to batch %d", end.Last)
	switch known := max(t.gapEnd+1, end.First); {
	case t.changed, t.gapEnd > 0 && known > end.Last:
		return searched
	case known > 1:
		return fmt.Sprintf("no change since batch %d; %s", known, searched)
	}
	return "never changed; " + searched
}
