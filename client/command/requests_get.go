package command

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

func (p *program) getCommand() *cobra.Command {
	o := submitOptions{read: true}
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `get prints the value of KEY byte for byte, followed by a newline only on a terminal.
It distinguishes a key that does not exist from one whose value is NOT_FOUND, unlike
"submit 'get KEY'", whose result is NOT_FOUND in both cases.

The cluster must run the application kv, etcd or program. A program's entries are read
without calling it, and only by a key with the right backup, which read includes.

Exit codes: 0 the key exists; 9 it does not; 8 the application answered with an
error. "` + p.names.Self + ` help all" lists the others.`,
		Example: p.names.Example("get colour"),
		Args:    cli.Args(1, 1, "a key"),
		PreRunE: func(*cobra.Command, []string) error { return checkTimeout(o.timeout) },
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.get(ctx, c, &o, args[0])
		}),
	}
	cmd.Flags().DurationVar(&o.timeout, "timeout", 10*time.Second, "wait this `DURATION` for the value")
	cmd.Flags().StringVar(&o.proofFile, "proof", "", proofUsage)
	o.json = cli.JSONFlag(cmd)
	return cmd
}

// valueJSON is the output of get --json. The text is omitted unless the value is valid UTF-8.
type valueJSON struct {
	Found  bool    `json:"found"`
	Text   *string `json:"value,omitempty"`
	Base64 *string `json:"value_base64,omitempty"`
}

func (p *program) get(ctx context.Context, c *cluster, o *submitOptions, key string) error {
	if err := c.checkKeyToRead(ctx, key, o.timeout); err != nil {
		return err
	}
	s, err := p.openEntries(ctx, c, o, "get")
	if err != nil {
		return err
	}
	value, found, err := s.get(ctx, key)
	if err != nil {
		return err
	}
	if err := o.saveProof(ctx, c, "", 0); err != nil {
		return err
	}

	if !found {
		if err := p.report(*o.json, valueJSON{}, nil); err != nil {
			return err
		}
		return coded{error: fmt.Errorf("key %q does not exist", key), code: exitAbsent}
	}
	if *o.json {
		exact := base64.StdEncoding.EncodeToString(value)
		return cli.WriteJSON(p.stdout, valueJSON{Found: true, Text: cli.Text(value), Base64: &exact})
	}
	return p.printResult(value)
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
	return cli.BadConfig(fmt.Errorf("%s needs the application kv, but the cluster runs %q, which cannot be changed: "+
		`create another cluster with "pbftd init DIR --app kv"%s`, what, machine, instead))
}
