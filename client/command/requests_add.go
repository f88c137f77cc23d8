package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/cli"
)

func (p *program) addCommand() *cobra.Command {
	var o submitOptions
	var add pbftkv.Add
	var least string
	cmd := &cobra.Command{
		Use:   "add KEY AMOUNT",
		Short: "Add to a counter and print the sum",
		Long: `add adds AMOUNT to the decimal integer under KEY, and prints the sum. An absent key
counts as 0. If the sum would be lower than --min, nothing changes and the exit code is 8.

The cluster must run the application kv. Write -- before the arguments if AMOUNT is
negative. Retries and the other exit codes are as for submit.`,
		Example: p.names.Example("add visits 1", "add --min -5 --ttl 1m -- limit/ann -1"),
		Args:    cli.Args(2, 2, "a key and an amount"),
		PreRunE: func(cmd *cobra.Command, args []string) (err error) {
			add.Key = args[0]
			if add.Amount, err = parseInteger("the amount", args[1]); err != nil {
				return err
			}
			if cmd.Flags().Changed("min") {
				add.Min = new(int64)
				*add.Min, err = parseInteger("--min", least)
			}
			return cmp.Or(err, checkKey(add.Key), checkTTL(cmd, add.TTL), o.check(cmd, args))
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error { return p.add(ctx, c, &o, add) }),
	}
	cmd.Flags().StringVar(&least, "min", "", "the lowest `SUM` that the key may be left with")
	cmd.Flags().DurationVar(&add.TTL, "ttl", 0, "if this creates the key, delete it after this `DURATION`")
	cmd.Flags().BoolVar(&add.FromFloor, "from-floor", false,
		"first raise a lower value to the floor that the last restore has set, so that no sum repeats")
	o.define(cmd.Flags())
	o.json = cli.JSONFlag(cmd)
	return cmd
}

// parseInteger parses a decimal number. A flag of an integer type would take 010 for 8.
func parseInteger(what, text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, cli.Misused(fmt.Errorf("%s must be a whole number of at most 64 bits, got %q", what, text))
	}
	return n, nil
}

func (p *program) add(ctx context.Context, c *cluster, o *submitOptions, add pbftkv.Add) error {
	s, err := p.openStore(ctx, c, o, "add")
	if err != nil {
		return err
	}
	kv, isKV := s.(kvStore)
	if !isKV {
		return notKV("etcd", "add", "")
	}

	sum, err := pbftkv.New(kv).AddWith(ctx, add)
	if _, tooLow := errors.AsType[*pbftkv.BelowMinError](err); tooLow {
		err = coded{
			error: fmt.Errorf("nothing has changed, because the key %q would fall below its min", add.Key),
			code:  exitApplication,
		}
	}
	if err != nil {
		return p.reportFailedWrite(o, withExitCode(err))
	}

	out := o.executed()
	out.Value = strconv.FormatInt(sum, 10)
	return p.report(*o.json, out, fmt.Appendln(nil, sum))
}
