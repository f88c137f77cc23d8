package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/server/statemachine"
)

// Ledger is the application. It has no fields, because all its data is in the replicated state.
type Ledger struct{}

// Apply executes one agreed batch.
func (Ledger) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, timer := range b.Timers {
		expire(st, string(timer.Key))
	}
	for _, op := range b.Ops {
		var result string
		err := statemachine.Atomically(st, func(st statemachine.State) (err error) {
			result, err = teller{st: st, batch: b, bank: op.Caller()}.execute(split(op.Data))
			return err
		})
		r.AddString(answer(result, err))
	}
}

// Read answers every operation that changes nothing, without ordering it.
func (Ledger) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	verb, args := split(op)
	switch verb {
	case "open", "deposit", "transfer", "hold", "capture":
		return b, false
	}
	return append(b, answer(query(st, statemachine.CallerOf(st), verb, args))...), true
}

// StrictReadsSince declares that Read declines only writes, so nothing that is sent as a read reaches Apply.
func (Ledger) StrictReadsSince() uint64 { return 0 }

// OrderedPrefixes has the replicas index all keys, which makes statements quick and lets clients mirror the ledger.
func (Ledger) OrderedPrefixes() []string { return []string{""} }

// MaxVersion returns the newest version of the rules that this server supports.
func (Ledger) MaxVersion() uint64 { return 1 }

// fee returns what the payer's bank charges for a payment. Version 1 introduced a fee of 1% between different banks.
func (t teller) fee(to string, amount int64) int64 {
	if t.batch.Version >= 1 && bankOf(to) != t.bank {
		return (amount + 99) / 100
	}
	return 0
}

// A teller executes one operation on behalf of a bank. If the operation fails, all its changes are undone.
type teller struct {
	st    statemachine.State
	batch *statemachine.Batch
	bank  string
}

var errUsage = errors.New("the operations are: open ACCOUNT, deposit ACCOUNT AMOUNT, transfer FROM TO AMOUNT, " +
	"hold FROM TO AMOUNT DURATION, capture ID, balance ACCOUNT, statement ACCOUNT [FIRST]")

func (t teller) execute(verb string, args []string) (string, error) {
	switch {
	case verb == "open" && len(args) == 1:
		return "OK", t.open(args[0])
	case verb == "deposit" && len(args) == 2:
		return "OK", t.deposit(args[0], args[1])
	case verb == "transfer" && len(args) == 3:
		return "OK", t.transfer(args[0], args[1], args[2])
	case verb == "hold" && len(args) == 4:
		return t.hold(args[0], args[1], args[2], args[3])
	case verb == "capture" && len(args) == 1:
		return "OK", t.capture(args[0])
	}
	return query(t.st, t.bank, verb, args)
}

// query executes an operation that changes nothing. Apply and Read both use it, so they give the same results.
func query(st statemachine.View, bank, verb string, args []string) (string, error) {
	switch {
	case verb == "balance" && len(args) == 1:
		a, err := ownAccount(st, bank, args[0])
		return fmt.Sprintf("%d, of which %d reserved", a.Balance, a.Reserved), err
	case verb == "statement" && len(args) == 1:
		return statement(st, bank, args[0], "1")
	case verb == "statement" && len(args) == 2:
		return statement(st, bank, args[0], args[1])
	}
	return "", errUsage
}

// maxOperation bounds the work that an operation can cause, and the size of the errors that quote it.
const maxOperation = 256

// split returns the first word of an operation and the words after it.
func split(op []byte) (verb string, args []string) {
	if len(op) > maxOperation {
		return "", nil
	}
	words := strings.Fields(string(op))
	if len(words) == 0 {
		return "", nil
	}
	return words[0], words[1:]
}

func answer(result string, err error) string {
	if err != nil {
		return "ERROR " + err.Error()
	}
	return result
}
