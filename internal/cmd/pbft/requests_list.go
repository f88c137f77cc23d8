package pbft

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cmd/cli"
)

func (p *program) listCommand() *cobra.Command {
	o := submitOptions{read: true}
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "Print the keys that begin with a prefix",
		Long: `list prints the keys that begin with PREFIX, or all keys, in ascending order and one
on each line. A key is shown in quotes, with escapes, if it is not printable text or
itself begins with a quote. --json gives the exact bytes.

The cluster must run the application kv or etcd. With etcd, the list is as of one
revision. kv lists 1,000 keys at a time, and the store may change in between.`,
		Example: p.names.Example("list", "list weather/"),
		Args:    cli.Args(0, 1, "a prefix"),
		PreRunE: o.check,
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			s, err := p.openStore(ctx, c, &o, "list")
			if err != nil {
				return err
			}

			var prefix string
			if len(args) == 1 {
				prefix = args[0]
			}
			return s.list(ctx, prefix, func(keys [][]byte) error { return p.printKeys(keys, *o.json) })
		}),
	}
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Second, "wait this `DURATION` for each page of keys")
	o.json = cli.JSONFlag(cmd)
	return cmd
}

// listedKeyJSON is one line of list --json. The text is omitted unless the key is valid UTF-8.
type listedKeyJSON struct {
	Text   *string `json:"key,omitempty"`
	Base64 []byte  `json:"key_base64"`
}

func (p *program) printKeys(keys [][]byte, asJSON bool) error {
	var page bytes.Buffer
	for _, key := range keys {
		if !asJSON {
			fmt.Fprintln(&page, keyLine(string(key)))
		} else if err := cli.WriteJSON(&page, listedKeyJSON{Text: cli.Text(key), Base64: key}); err != nil {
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
