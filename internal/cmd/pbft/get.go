package pbft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/escape"
)

// Results of the kv state machine.
const (
	kvOK       = "OK"
	kvNotFound = "NOT_FOUND"
	kvMismatch = "MISMATCH "
	kvError    = "ERROR "
	kvTooMuch  = kvError + "the values of this batch have " // the only error that a get of a valid key can return
)

// isError reports whether an application's result is an error, which by convention starts with ERROR. A get needs
// special treatment, because its result is a stored value, which may itself start with ERROR.
func isError(op, result []byte) bool {
	if key, ok := bytes.CutPrefix(op, []byte("get ")); ok && len(key) > 0 && !bytes.Contains(key, []byte(" ")) {
		return bytes.HasPrefix(result, []byte(kvTooMuch))
	}
	return bytes.HasPrefix(result, []byte(kvError))
}

func (p *program) getCommand() *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key (state_machine: kv)",
		Long: `get prints the value of KEY: the bytes themselves, and a newline behind them on
a terminal. Unlike "submit 'get KEY'", whose result is NOT_FOUND in both cases, it
tells a key that does not exist from one whose value is NOT_FOUND.

Exit codes: 0 the key exists, 9 it does not, 8 the application answered with an
error; the others as "` + p.names.Self + ` --help" has them.`,
		Args: cli.Args(1, 1, "a key"),
		PreRunE: func(_ *cobra.Command, args []string) error {
			if key := args[0]; key == "" || strings.Contains(key, " ") {
				return cli.Misused(fmt.Errorf("key %q: a key has 1 byte or more, and no space", key))
			}
			return checkTimeout(timeout)
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			ctx, cancel := c.withTimeout(ctx, timeout)
			defer cancel()
			return p.get(ctx, c, args[0])
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Second, "how long to wait for the value, `DURATION`")
	return cmd
}

func (p *program) get(ctx context.Context, c *cluster, key string) error {
	if err := c.needsKV(ctx); err != nil {
		return err
	}
	// Read the value with a compare-and-swap of NOT_FOUND for itself. That changes nothing and, unlike a get, has results
	// that cannot be confused with a value.
	_, r, err := (&submitOptions{read: true}).order(ctx, c, fmt.Appendf(nil, "cas %s %s %s", key, kvNotFound, kvNotFound))
	if err != nil {
		return err
	}
	value, err := valueOf(key, &r)
	if err != nil {
		return err
	}
	return p.printResult(value)
}

// valueOf interprets the result of swapping NOT_FOUND for itself.
func valueOf(key string, r *pbftclient.Result) ([]byte, error) {
	if r.Gone {
		return nil, fmt.Errorf("the value of key %q has %d bytes, which no replica keeps as a result (max_cached_result, "+
			"reply_bytes)", key, r.Size-uint64(len(kvMismatch)))
	}
	if value, ok := bytes.CutPrefix(r.Value, []byte(kvMismatch)); ok {
		return value, nil
	}
	switch string(r.Value) {
	case kvOK:
		return []byte(kvNotFound), nil
	case kvNotFound:
		return nil, coded{fmt.Errorf("key %q does not exist", key), exitAbsent}
	}
	return nil, coded{errors.New(escape.Printable(string(r.Value))), exitApplication}
}

// needsKV returns an error unless the cluster runs the kv state machine. Another state machine could interpret the
// operation differently.
func (c *cluster) needsKV(ctx context.Context) error {
	// This key may lack the right to read the status, so rely on the configuration, which all replicas share.
	if c.key != nil {
		if c.cfg.StateMachine != "kv" {
			return cli.Misused(fmt.Errorf("get needs a key-value store, and state_machine is %q in the configuration",
				c.cfg.StateMachine))
		}
		return nil
	}
	return checkMachine(askAll(ctx, c, getStatus), func(machine string) bool { return machine == "kv" }, "get", "")
}

// checkMachine checks that a quorum has answered, and that suits accepts the cluster's state machine. In the error,
// what names the feature that needs a key-value store, and instead suggests an alternative.
func checkMachine(answers []statusAnswer, suits func(machine string) bool, what, instead string) error {
	if err := checkQuorum(answers); err != nil {
		return err
	}
	present := slices.DeleteFunc(slices.Clone(answers), func(a statusAnswer) bool { return errors.Is(a.err, errRemoved) })
	machine, ok := tallyOf(present, (*pbftv1.GetStatusResponse).GetStateMachine).Agreed(agree.Everybody(len(present)))
	if ok && !suits(machine) {
		return cli.Misused(fmt.Errorf("%s needs a key-value store, and the cluster runs state machine %q: "+
			"set state_machine: kv in the configuration%s", what, machine, instead))
	}
	return nil
}
