package command

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// storeWriteHelp ends the help of put and delete.
const storeWriteHelp = `

The cluster must run the application kv or etcd. Write -- before the arguments if one
of them begins with a dash. Retries and exit codes are as for submit.`

func (p *program) putCommand() *cobra.Command {
	var o submitOptions
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "put KEY [VALUE]",
		Short: "Store a value under a key",
		Long: `put stores VALUE under KEY, byte for byte, and prints OK. If VALUE is missing, the
value is all of standard input, which must not be empty. To store an empty value, pass
'' as VALUE.` + storeWriteHelp,
		Example: p.names.Example("put colour green", "put --idempotency-key order-17 shape round"),
		Args:    cli.Args(1, 2, "a key and a value, quoted if it has spaces"),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			return cmp.Or(checkTTL(cmd, ttl), o.check(cmd, args))
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error { return p.put(ctx, c, &o, args, ttl) }),
	}
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "delete the key after this `DURATION` (only in the application kv)")
	o.define(cmd.Flags())
	o.json = cli.JSONFlag(cmd)
	return cmd
}

func checkTTL(cmd *cobra.Command, ttl time.Duration) error {
	if cmd.Flags().Changed("ttl") && (ttl <= 0 || ttl > kvop.MaxTTL) {
		return cli.Misused(fmt.Errorf("--ttl must be above 0 and at most 100 years, got %v", ttl))
	}
	return nil
}

func (p *program) put(ctx context.Context, c *cluster, o *submitOptions, args []string, ttl time.Duration) error {
	if err := checkKey(args[0]); err != nil {
		return err
	}
	s, err := p.openStore(ctx, c, o, "put")
	if err != nil {
		return err
	}

	value, err := p.valueToPut(ctx, args)
	if err != nil {
		return err
	}

	if err := s.put(ctx, args[0], value, ttl); err != nil {
		return p.reportFailedWrite(o, err)
	}
	return p.report(*o.json, o.executed(), []byte("OK\n"))
}

// valueToPut returns the second argument or, if there is none, standard input.
func (p *program) valueToPut(ctx context.Context, args []string) ([]byte, error) {
	if len(args) == 2 {
		return []byte(args[1]), nil
	}

	// Empty input is more often an unset variable, or a failed command in a pipe, than a wish to erase the value.
	value, err := p.readStdin(ctx)
	if err == nil && len(value) == 0 {
		return nil, cli.Misused(fmt.Errorf(`the value is missing, and standard input is empty; "%s" stores an empty value`,
			p.line("put", "--", args[0], "")))
	}
	return value, err
}

func (p *program) deleteCommand() *cobra.Command {
	var o submitOptions
	var isPrefix bool
	cmd := &cobra.Command{
		Use:     "delete KEY",
		Aliases: []string{"del"},
		Short:   "Delete a key",
		Long: `delete removes KEY, and prints the number of keys that it has removed. That is 0 if
the key did not exist.` + storeWriteHelp,
		Example: p.names.Example("delete size"),
		Args:    cli.Args(1, 1, "a key"),
		PreRunE: o.check,
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.delete(ctx, c, &o, args[0], isPrefix)
		}),
	}
	cmd.Flags().BoolVar(&isPrefix, "prefix", false, "delete all keys that begin with KEY (only in the application etcd)")
	o.define(cmd.Flags())
	o.json = cli.JSONFlag(cmd)
	return cmd
}

func (p *program) delete(ctx context.Context, c *cluster, o *submitOptions, key string, isPrefix bool) error {
	if err := checkKey(key); err != nil { // An empty prefix is more often an unset variable than a wish to delete all.
		return err
	}
	s, err := p.openStore(ctx, c, o, "delete")
	if err != nil {
		return err
	}

	deleted, err := s.delete(ctx, key, isPrefix)
	if err != nil {
		return p.reportFailedWrite(o, err)
	}

	out := o.executed()
	out.Deleted = &deleted
	return p.report(*o.json, out, fmt.Appendln(nil, deleted))
}
