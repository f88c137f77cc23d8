package command

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/cli"
)

// A selection says which entries list prints.
type selection struct {
	prefix string
	after  string
	limit  int // limit is 0 if there is none.
	values bool
}

func (p *program) listCommand() *cobra.Command {
	var q selection
	o := submitOptions{read: true}
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "Print the keys that begin with a prefix",
		Long: `list prints the keys that begin with PREFIX, or all keys, in ascending order and one
on each line. A key is shown in quotes, with escapes, if it is not printable text or
itself begins with a quote. --json gives the exact bytes.

With --values, each key is followed by a tab and its value, which is quoted in the same
way. To page through the keys, use --limit, and pass the last key to --after.

The cluster must run the application kv, etcd or program. A program's entries are read
without calling it, and only by a key with the right backup, which read includes.

The list shows the entries as they were at one moment. If a list of kv or a program has
more than 1,000 keys and the cluster is busy, it is taken from a copy like that of the
mirror command, which fetches the values too.`,
		Example: p.names.Example("list", "list weather/", "list --limit 1 --values"),
		Args:    cli.Args(0, 1, "a prefix"),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("limit") && q.limit < 1 {
				return cli.Misused(fmt.Errorf("--limit must be at least 1, got %d", q.limit))
			}
			return o.check(cmd, args)
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			s, err := p.openEntries(ctx, c, &o, "list")
			if err != nil {
				return err
			}

			if len(args) == 1 {
				q.prefix = args[0]
			}
			return s.list(ctx, q, func(page []pbftkv.Entry) error { return p.printEntries(page, q.values, *o.json) })
		}),
	}
	cmd.Flags().StringVar(&q.after, "after", "", "begin after this `KEY`")
	cmd.Flags().IntVar(&q.limit, "limit", 0, "print at most this `NUMBER` of keys (default: all)")
	cmd.Flags().BoolVar(&q.values, "values", false, "print the values too")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Second, "wait this `DURATION` for each page of keys")
	o.json = cli.JSONFlag(cmd)
	return cmd
}

// listedKeyJSON is one line of list --json. A text is omitted unless it is valid UTF-8.
type listedKeyJSON struct {
	Text   *string `json:"key,omitempty"`
	Base64 []byte  `json:"key_base64"`

	Value       *string `json:"value,omitempty"`
	ValueBase64 *string `json:"value_base64,omitempty"`
}

func (p *program) printEntries(entries []pbftkv.Entry, withValues, asJSON bool) error {
	var page bytes.Buffer
	for _, entry := range entries {
		line := keyLine(entry.Key)
		fields := listedKeyJSON{Text: cli.Text([]byte(entry.Key)), Base64: []byte(entry.Key)}
		if withValues {
			line += "\t" + keyLine(string(entry.Value))
			fields.Value = cli.Text(entry.Value)
			fields.ValueBase64 = new(base64.StdEncoding.EncodeToString(entry.Value))
		}

		if !asJSON {
			fmt.Fprintln(&page, line)
		} else if err := cli.WriteJSON(&page, fields); err != nil {
			return err
		}
	}
	return p.print(page.Bytes())
}

// keyLine shows a key so that whoever wrote it can neither pass it off as other keys nor control the terminal.
func keyLine(key string) string {
	unprintable := func(r rune) bool { return !strconv.IsGraphic(r) }
	if !utf8.ValidString(key) || strings.ContainsFunc(key, unprintable) || strings.HasPrefix(key, `"`) {
		return strconv.Quote(key)
	}
	return key
}
