//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	bankPrefix    = "bank/"
	accountPrefix = bankPrefix + "account/"
	transferCount = bankPrefix + "transfers"
	bankAccounts  = 4
	firstBalance  = 50
)

var transfers = fault{
	name: "transfers", what: "keyed transfers keep their total while the primary is killed and three disks are replaced",
	bare: true, limit: 10 * time.Minute, ownLoad: testTransfers,
}

// A bank is a few balances whose total never changes. Each transfer also counts itself, and leaves a note that expires.
type bank struct {
	succeeded, overdrawn, reads atomic.Int64
	stopped                     atomic.Bool
}

type bankResult struct {
	Status string
	Values []string
}

// callBank sends an atomic operation with the given steps.
func callBank(ctx context.Context, send sender, op operation, steps ...string) (r bankResult, err error) {
	op.Op = `{"op":"atomic","steps":[` + strings.Join(steps, ",") + "]}"
	text, err := send(ctx, 0, op)
	if err == nil && json.Unmarshal([]byte(text), &r) != nil {
		err = fmt.Errorf("%s gave %s", op.Op, text)
	}
	return r, err
}

// withShortKeys replaces the idempotency key that repeating chooses, which is the whole operation, with the number.
func withShortKeys(send sender) sender {
	return repeating(func(ctx context.Context, backup int, op operation) (string, error) {
		op.Key = ""
		if !op.Read {
			op.Key = fmt.Sprint("transfer-", op.Number)
		}
		return send(ctx, backup, op)
	})
}

func addTo(account, amount int) string {
	return fmt.Sprintf(`{"op":"add","key":"%s%d","amount":%d,"min":0}`, accountPrefix, account, amount)
}

// transfer makes random transfers until the bank stops. Each caller needs an index of its own.
func (b *bank) transfer(ctx context.Context, send sender, op operation, index uint64) error {
	random := rand.New(rand.NewPCG(index, 0))
	for op.Number = index << 32; !b.stopped.Load() && cluster.Sleep(ctx, thinkTime) == nil; op.Number++ {
		amount := 1 + random.IntN(firstBalance)
		r, err := callBank(ctx, send, op,
			addTo(random.IntN(bankAccounts), amount), addTo(random.IntN(bankAccounts), -amount),
			`{"op":"add","key":"`+transferCount+`","amount":1}`,
			fmt.Sprintf(`{"op":"put","key":"%snote/%d","value":"","ttl_seconds":0.5}`, bankPrefix, op.Number))

		switch {
		case err != nil:
			return err
		case r.Status == "OK":
			b.succeeded.Add(1)
		default:
			b.overdrawn.Add(1)
		}
	}
	return nil
}

// read returns the balances and the count, after checking that they add up, and include every answered transfer.
func (b *bank) read(ctx context.Context, send sender, op operation) (map[string]string, error) {
	keys := []string{transferCount}
	for i := range bankAccounts {
		keys = append(keys, fmt.Sprint(accountPrefix, i))
	}
	var steps []string
	for _, key := range keys {
		steps = append(steps, `{"op":"get","key":"`+key+`"}`)
	}

	op.Read = true
	least := b.succeeded.Load()
	r, err := callBank(ctx, send, op, steps...)
	if err != nil {
		return nil, err
	}

	entries := map[string]string{}
	for i, value := range r.Values {
		entries[keys[i]] = value
	}
	if count, _ := strconv.ParseInt(entries[transferCount], 10, 64); count < least {
		return nil, fmt.Errorf("a read saw %d transfers after %d had been answered", count, least)
	}
	b.reads.Add(1)
	return entries, checkTotal(entries)
}

func checkTotal(entries map[string]string) error {
	total := 0
	for i := range bankAccounts {
		balance, err := strconv.Atoi(entries[fmt.Sprint(accountPrefix, i)])
		if err != nil || balance < 0 {
			return fmt.Errorf("account %d has an invalid balance in %v", i, entries)
		}
		total += balance
	}

	if total != bankAccounts*firstBalance {
		return fmt.Errorf("the balances add up to %d instead of %d in %v", total, bankAccounts*firstBalance, entries)
	}
	return nil
}

// A bankCopy is the copy that a mirror keeps.
type bankCopy struct {
	entries map[string]string // entries is the last exact copy.
	mark    string
	synced  int
	resets  int
}

// apply applies the lines of pbft mirror, and checks the total of each exact copy.
func (c bankCopy) apply(text []byte) (bankCopy, error) {
	entries := map[string]string{}
	maps.Copy(entries, c.entries)

	for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
		var item struct{ Type, Key, Value, Mark string }
		if err := json.Unmarshal(line, &item); err != nil {
			return c, fmt.Errorf("the mirror printed %q: %w", line, err)
		}

		switch item.Type {
		case "reset":
			clear(entries)
			c.resets++
		case "put":
			entries[item.Key] = item.Value
		case "delete":
			delete(entries, item.Key)
		case "synced":
			if err := checkTotal(entries); err != nil {
				return c, fmt.Errorf("in the mirror at %s, %w", item.Mark, err)
			}
			c.entries = maps.Clone(entries)
			c.mark = item.Mark
			c.synced++
		}
	}
	return c, nil
}

// followBank starts a mirror that continues a copy. The function that it returns waits until the copy has the given
// entries.
func (c *trial) followBank(name string, from bankCopy) (func(context.Context, map[string]string) error, error) {
	out, err := os.Create(c.Path(name + ".jsonl"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = out.Close() }() // The process has its own copy of the descriptor.

	cmd := c.Command("pbft", "mirror", "--follow", "--from", from.mark, bankPrefix)
	cmd.Stdout = out
	p, err := c.Spawn(cluster.Clients, name, cmd)

	return func(ctx context.Context, want map[string]string) error {
		return cluster.Poll(ctx, pollEvery, catchUpTimeout, func() (string, error) {
			text, err := os.ReadFile(out.Name())
			if err != nil {
				return "", err
			}

			switch now, err := from.apply(text); {
			case err != nil:
				return "", err
			case now.resets > from.resets:
				return "", fmt.Errorf("the %s began afresh", name)
			case !maps.Equal(now.entries, want):
				return fmt.Sprintf("the %s has %v, want %v", name, now.entries, want), p.Check()
			default:
				c.result.note += fmt.Sprintf(", %d exact copies in the %s", now.synced-from.synced, name)
				return "", nil
			}
		})
	}, err
}

// openBank creates the accounts, and returns a mirror's copy of them.
func (c *trial) openBank(ctx context.Context, send sender, op operation) (bankCopy, error) {
	var steps []string
	for i := range bankAccounts {
		steps = append(steps, addTo(i, firstBalance))
	}
	if _, err := callBank(ctx, send, op, steps...); err != nil {
		return bankCopy{}, err
	}

	p, err := c.Run(ctx, "pbft", "mirror", bankPrefix)
	if err != nil {
		return bankCopy{}, err
	}
	return bankCopy{}.apply(p.Stdout.Bytes())
}

// run has transfers and reads go through each sender, for as long as inject runs.
func (b *bank) run(ctx context.Context, senders []sender, op operation, inject func() error) error {
	var callers errgroup.Group
	for i, send := range senders {
		for j := range 2 {
			callers.Go(func() error { return b.transfer(ctx, send, op, uint64(1+2*i+j)) })
		}
		callers.Go(func() (err error) {
			for err == nil && !b.stopped.Load() && cluster.Sleep(ctx, thinkTime) == nil {
				_, err = b.read(ctx, send, op)
			}
			return err
		})
	}

	err := inject()
	b.stopped.Store(true)
	return errors.Join(err, callers.Wait())
}

// replaceThreeDisks leaves only one replica that has executed the whole history, so that any f+1 of them include one
// that has got the beginning by a refill.
func (c *trial) replaceThreeDisks(ctx context.Context) error {
	refilled := func(ctx context.Context, c *trial, _ int) error { return c.waitForHistory(ctx) }

	err := c.apply(ctx, 0, rest(0.5), kill, rest(0.5), restart)
	for i := 1; i < replicas && err == nil; i++ {
		err = c.apply(ctx, i, kill, removeData, restart, refilled)
	}
	return err
}

func testTransfers(ctx context.Context, c *trial) error {
	var senders []sender
	for _, kind := range []callerKind{goWriter, proxyWriter} {
		send, err := kind.connect(ctx, c)
		if err != nil {
			return err
		}
		senders = append(senders, withShortKeys(send))
	}

	op := operation{Client: c.Client + "/bank"}
	opened, err := c.openBank(ctx, senders[0], op)
	if err != nil {
		return err
	}
	awaitLive, err := c.followBank("live mirror", opened)
	if err != nil {
		return err
	}

	var b bank
	if err := b.run(ctx, senders, op, func() error { return c.replaceThreeDisks(ctx) }); err != nil {
		return err
	}

	final, err := b.read(ctx, senders[0], op)
	if err != nil {
		return err
	}
	r := c.result
	r.note = fmt.Sprintf("%d transfers, %d refused, %d reads", b.succeeded.Load(), b.overdrawn.Load(), b.reads.Load())
	if final[transferCount] != fmt.Sprint(b.succeeded.Load()) {
		r.fail("the store has counted %s transfers, but %d have succeeded", final[transferCount], b.succeeded.Load())
	}

	awaitLate, err := c.followBank("late mirror", opened)
	if err != nil {
		return err
	}
	return errors.Join(awaitLive(ctx, final), awaitLate(ctx, final))
}
