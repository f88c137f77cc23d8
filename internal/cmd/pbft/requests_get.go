package pbft

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// These are the results of the kv state machine, or their prefixes.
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
	o := submitOptions{read: true}
	var asJSON *bool
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key in a key-value store",
		Long: `get prints the value of KEY byte for byte, followed by a newline only on a terminal.
It distinguishes a key that does not exist from one whose value is NOT_FOUND, unlike
"submit 'get KEY'", whose result is NOT_FOUND in both cases.
The cluster must have been created for the application kv.

Exit codes: 0 the key exists; 9 it does not; 8 the application answered with an
error. "` + p.names.Self + ` --help" lists the others.`,
		Args: cli.Args(1, 1, "a key"),
		PreRunE: func(_ *cobra.Command, args []string) error {
			if key := args[0]; key == "" || strings.Contains(key, " ") {
				return cli.Misused(fmt.Errorf("a key must not be empty or contain a space, got %q", key))
			}
			return checkTimeout(timeout)
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			ctx, cancel := c.withTimeout(ctx, timeout)
			defer cancel()
			return p.get(ctx, c, &o, args[0], *asJSON)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Second, "wait this `DURATION` for the value")
	cmd.Flags().StringVar(&o.proofFile, "proof", "", proofUsage)
	asJSON = cli.JSONFlag(cmd)
	return cmd
}

// valueJSON is the output of get --json. The text is omitted unless the value is valid UTF-8.
type valueJSON struct {
	Found  bool    `json:"found"`
	Text   *string `json:"value,omitempty"`
	Base64 *string `json:"value_base64,omitempty"`
}

func (p *program) get(ctx context.Context, c *cluster, o *submitOptions, key string, asJSON bool) error {
	if err := c.needsKV(ctx); err != nil {
		return err
	}
	r, err := o.readKey(ctx, c, key)
	if err == nil {
		err = o.saveProof(ctx, c, "", 0)
	}
	if err != nil {
		return err
	}
	value, err := valueOf(key, &r)
	switch {
	case asJSON && string(r.Value) == kvNotFound:
		return cmp.Or(cli.WriteJSON(p.stdout, valueJSON{}), err)
	case err != nil:
		return err
	case asJSON:
		return cli.WriteJSON(p.stdout, valueJSON{true, cli.Text(value), new(base64.StdEncoding.EncodeToString(value))})
	}
	return p.printResult(value)
}

// readKey returns the result of a compare-and-swap that replaces NOT_FOUND with NOT_FOUND. That changes nothing and,
// unlike a get, has results that cannot be confused with a value.
func (o *submitOptions) readKey(ctx context.Context, c *cluster, key string) (pbftclient.Result, error) {
	if o.proofFile != "" { // The proof of a plain get is easier to understand, so prefer it if it is unambiguous.
		_, r, err := o.order(ctx, c, []byte("get "+key))
		if err != nil || !r.Gone && string(r.Value) != kvNotFound && !bytes.HasPrefix(r.Value, []byte(kvError)) {
			return pbftclient.Result{Value: append([]byte(kvMismatch), r.Value...)}, err
		}
	}
	_, r, err := o.order(ctx, c, fmt.Appendf(nil, "cas %s %s %s", key, kvNotFound, kvNotFound))
	return r, err
}

// valueOf interprets the result of the compare-and-swap that get sends.
func valueOf(key string, r *pbftclient.Result) ([]byte, error) {
	if r.Gone {
		return nil, fmt.Errorf("the value of key %q has %d bytes, which is more than the replicas keep as a result (see "+
			"max_cached_result and reply_bytes)", key, r.Size-uint64(len(kvMismatch)))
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
			return notKV(c.cfg.StateMachine, "get", "")
		}
		return nil
	}
	isKV := func(machine string) bool { return machine == "kv" }
	return checkMachine(askAll(ctx, c, clusterview.GetStatus), isKV, "get", "")
}

// checkMachine checks that a quorum has answered, and that suits accepts the cluster's state machine. In the error,
// what names the feature that needs a key-value store, and instead suggests an alternative.
func checkMachine(answers []statusAnswer, suits func(machine string) bool, what, instead string) error {
	if err := checkQuorum(answers); err != nil {
		return fmt.Errorf("%w; the status command shows why", err)
	}
	present := withoutRemoved(answers)
	var machines quorum.Tally[string]
	for i, a := range present {
		if a.Err == nil {
			machines.Add(i, a.Value.GetStateMachine())
		}
	}
	machine, ok := machines.Agreed(quorum.Everybody(len(present)))
	if ok && !suits(machine) {
		return notKV(machine, what, instead)
	}
	return nil
}

// notKV returns the error for a cluster that runs another application. It must not point at the configuration, because
// replicas with data refuse to start if state_machine is changed.
func notKV(machine, what, instead string) error {
	if machine == "etcd" && instead == "" {
		instead = ", or read this cluster's keys with etcdctl (see docs/etcd.md)"
	}
	return cli.BadConfig(fmt.Errorf("%s needs the application kv, but the cluster runs %q, which cannot be changed: "+
		`create another cluster with "pbftd init DIR --app kv"%s`, what, machine, instead))
}
