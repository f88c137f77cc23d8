package apps

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/server/statemachine"
)

// CheckReads tries each operation of a batch as a read, on the state that the batch has left behind. If the application
// answers it, every instance must give the result that the operation would have if it were ordered next. A replica
// cannot check this property, and a client would merely see answers that depend on whether its read was ordered.
func (c *DeterminismChecker) CheckReads(b *statemachine.Batch, st statemachine.State) error {
	for _, op := range b.Ops {
		if err := c.checkRead(b, op, st); err != nil {
			return fmt.Errorf("after batch %d, the read %s of client %q %w", b.N, quote(string(op.Data)), op.Client, err)
		}
	}
	return nil
}

func (c *DeterminismChecker) checkRead(b *statemachine.Batch, op statemachine.Op, st statemachine.State) error {
	var ordered *outcome
	for _, i := range c.instances {
		result, answered, err := i.read(op, st)
		if err != nil {
			return err
		}
		if !answered {
			continue
		}
		if ordered == nil {
			// The trial batch is undone afterwards, which would leave the caches of an existing instance out of date. It
			// therefore runs on a new instance.
			app, err := c.restore(b.N, st)
			if err != nil {
				return fmt.Errorf("cannot be checked, because the application cannot restore its own state: %w", err)
			}
			next := statemachine.Batch{N: b.N + 1, TimeUS: b.TimeUS + 1, Version: b.Version, Ops: []statemachine.Op{op}}
			ordered = try("", &next, st, instance{app: app}.apply)
		}
		if ordered.failure != "" {
			return fmt.Errorf("fails if it is ordered: the application %s", ordered.failure)
		}
		if result != ordered.results[0] {
			return fmt.Errorf("has a different result if it is ordered:\n  Read, in %s: %s\n  Apply, in a restored server: %s",
				i.name, quote(result), quote(ordered.results[0]))
		}
	}
	return nil
}

// read has the instance answer an operation without ordering it, and reports whether the instance answered.
func (i instance) read(op statemachine.Op, st statemachine.View) (result string, answered bool, err error) {
	reader, ok := i.app.(statemachine.Reader)
	if !ok {
		return "", false, nil
	}
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("fails: the application %s", describePanic(v))
		}
	}()
	b, answered := reader.Read(slices.Clone(op.Data), statemachine.WithCaller(st, op.Caller()), nil)
	return string(b), answered, nil
}
