package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftkv"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// An entryReader serves get and list for one application.
type entryReader interface {
	get(ctx context.Context, key string) (value []byte, found bool, err error)

	// list passes the entries of a selection to each, in ascending order. They are the entries of one moment.
	list(ctx context.Context, q selection, each func([]pbftkv.Entry) error) error
}

// A store translates get, put, delete and list into the operations of one application.
type store interface {
	entryReader
	put(ctx context.Context, key string, value []byte, ttl time.Duration) error
	delete(ctx context.Context, key string, isPrefix bool) (deleted int64, err error)
}

// A storeAccess sends the operations of a store as the command's flags say.
type storeAccess struct {
	p *program
	c *cluster
	o *submitOptions
}

// openStore returns the store of a cluster. Any other application could misread the command's operations.
func (p *program) openStore(ctx context.Context, c *cluster, o *submitOptions, command string) (store, error) {
	ctx, cancel := c.withTimeout(ctx, o.timeout)
	defer cancel()
	application, err := c.application(ctx)
	if err != nil {
		return nil, err
	}

	if c.runsPrograms() {
		return nil, cli.BadConfig(fmt.Errorf(`%s needs the application kv, but the cluster runs a program, which alone `+
			`changes its entries: send the program's own operations with "%s"`, command, p.line("submit")))
	}

	access := storeAccess{p: p, c: c, o: o}
	switch application {
	case "kv":
		return kvStore{storeAccess: access}, nil
	case "etcd":
		return etcdStore{storeAccess: access}, nil
	default:
		return nil, notKV(application, command, fmt.Sprintf(`, or send this application's own operations with "%s"`,
			p.line("submit")))
	}
}

// application returns the name of the cluster's application.
func (c *cluster) application(ctx context.Context) (string, error) {
	// A key may lack the right to read the status, so rely on the configuration, which all replicas share.
	if c.key != nil && c.cfg.StateMachine != "log" {
		return c.cfg.StateMachine, nil
	}

	if c.key != nil { // A client's file may only have left the application out.
		if err := c.confirm(ctx); err != nil {
			return "", err
		}
		latest, err := c.Found.Latest()
		if err != nil {
			return "", fmt.Errorf("asking for the cluster's application: %w", err)
		}
		return latest.Config.StateMachine, nil
	}

	machineOf := (*pbftv1.GetStatusResponse).GetStateMachine
	status, err := clusterview.AskAgreedOn(ctx, &c.View, clusterview.GetStatus, machineOf)
	if err != nil {
		return "", fmt.Errorf("asking for the cluster's application: %w", err)
	}
	return status.GetStateMachine(), nil
}

// runsPrograms reports whether the cluster has the built-in application program.
func (c *cluster) runsPrograms() bool {
	return c.cfg != nil && rules.RunsPrograms(c.cfg.StateMachine, c.cfg.RulesVersion)
}

// result returns the result of one operation, for which it waits as long as --timeout says.
func (a storeAccess) result(ctx context.Context, op []byte) ([]byte, error) {
	ctx, cancel := a.c.withTimeout(ctx, a.o.timeout)
	defer cancel()

	client, r, err := a.o.order(ctx, a.c, op)
	err = executedAnyway(err) // The store interprets the result.
	if r.Gone && a.o.read {
		return nil, fmt.Errorf("the request was executed, but the replicas have not kept its result of %d bytes (see "+
			"max_cached_result and reply_bytes)", r.Size)
	}
	if r.Gone && len(r.Value) == 0 { // Otherwise the value is the beginning of an error.
		return nil, errGone(client, &r)
	}
	if err == nil || a.o.read {
		a.o.last = nameJSON{Client: client, Number: &r.Number}
		return r.Value, err
	}

	if *a.o.json { // A script needs the request's id in order to retry.
		if err := a.p.printSubmitted(client, a.o, &r, false, err); err != nil {
			return nil, err
		}
	}
	return nil, a.p.howToRetry(err, client, a.o)
}

// executed returns the JSON output for the write that a command has made.
func (o *submitOptions) executed() executedJSON {
	return executedJSON{Status: "executed", nameJSON: o.last, Repeated: o.repeatedJSON()}
}

// reportFailedWrite returns the error of a write. If the application has refused it, the request was still executed and
// has a receipt, so the JSON output names it.
func (p *program) reportFailedWrite(o *submitOptions, err error) error {
	if c, ok := errors.AsType[coded](err); ok && c.code == exitApplication && o.last.Number != nil {
		if err := p.report(*o.json, o.executed(), nil); err != nil {
			return err
		}
	}
	return o.explainRepeat(err)
}

// checkKey refuses the one key that no store has.
func checkKey(key string) error {
	if key == "" {
		return cli.Misused(errors.New("a key must not be empty"))
	}
	return nil
}

// checkKeyToRead is like checkKey, but a program may have stored the empty key.
func (c *cluster) checkKeyToRead(ctx context.Context, key string, timeout time.Duration) error {
	if key != "" {
		return nil
	}

	ctx, cancel := c.withTimeout(ctx, timeout)
	defer cancel()
	if _, err := c.application(ctx); err != nil || c.runsPrograms() {
		return err
	}
	return checkKey(key)
}
