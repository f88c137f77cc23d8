package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/server/statemachine"
)

// A payment moves money between two accounts. While it is on hold, it is stored under "hold/ID", and has a timer whose
// key is that ID.
type payment struct {
	From, To    string
	Amount, Fee int64
	ExpiresUS   int64
}

const maxHold = 30 * 24 * time.Hour

// prepare validates a payment from an account of the teller's bank.
func (t teller) prepare(from, to, amountText string) (payment, error) {
	_, badPayer := ownAccount(t.st, t.bank, from)
	_, badPayee := findAccount(t.st, to)
	amount, badAmount := parseNumber("the amount", amountText)
	return payment{From: from, To: to, Amount: amount, Fee: t.fee(to, amount)}, cmp.Or(badPayer, badPayee, badAmount)
}

func (t teller) transfer(from, to, amountText string) error {
	p, err := t.prepare(from, to, amountText)
	if err != nil {
		return err
	}
	return t.pay(p)
}

// pay books a payment. If one of its steps fails, Atomically undoes the others and withdraws the event.
func (t teller) pay(p payment) error {
	statemachine.Emit(t.st, "transfer", fmt.Appendf(nil, "%s %s %d", p.From, p.To, p.Amount))

	if err := t.book(p.From, -p.Amount, "to "+p.To); err != nil {
		return err
	}
	if err := t.book(p.To, p.Amount, "from "+p.From); err != nil {
		return err
	}
	if p.Fee > 0 {
		return t.book(p.From, -p.Fee, "fee")
	}
	return nil
}

// hold reserves the money for a payment, and returns the id under which the payee's bank can capture it.
func (t teller) hold(from, to, amountText, durationText string) (id string, err error) {
	p, err := t.prepare(from, to, amountText)
	if err != nil {
		return "", err
	}
	duration, err := time.ParseDuration(durationText)
	if err != nil || duration <= 0 || duration > maxHold {
		return "", fmt.Errorf("the duration must be positive and at most %v, got %+q", maxHold, durationText)
	}

	payer, _ := findAccount(t.st, from) // prepare has checked that the account exists.
	payer.Reserved += p.Amount + p.Fee
	payer.Holds++
	if payer.Reserved > payer.Balance {
		return "", fmt.Errorf("account %s does not have enough money", from)
	}

	// Every replica must choose the same id and deadline, so they come from the state and from the agreed time.
	id = fmt.Sprintf("%s/%d", from, payer.Holds)
	p.ExpiresUS = t.batch.TimeUS + duration.Microseconds()

	store(t.st, "account/"+from, payer)
	store(t.st, "hold/"+id, p)
	statemachine.Emit(t.st, "hold", fmt.Appendf(nil, "%s %s %d", id, to, p.Amount))
	return id, statemachine.SetTimer(t.st, []byte(id), p.ExpiresUS)
}

func (t teller) capture(id string) error {
	// The time is checked too, because a timer may fire a few batches late if many are due at once.
	p, found := load[payment](t.st, "hold/"+id)
	if !found || bankOf(p.To) != t.bank || p.ExpiresUS <= t.batch.TimeUS {
		return fmt.Errorf("%+q has no hold %+q to capture; it may have expired", t.bank, id)
	}

	// The hold is released before the payment, because book refuses to spend reserved money.
	statemachine.CancelTimer(t.st, []byte(id))
	release(t.st, id, p)
	return t.pay(p)
}

// expire ends a hold whose timer has fired.
func expire(st statemachine.State, id string) {
	p, _ := load[payment](st, "hold/"+id)
	release(st, id, p)
	statemachine.Emit(st, "expiry", []byte(id))
}

// release removes a hold and frees its money. This only shrinks the state, so it works even if the state is full.
func release(st statemachine.State, id string, p payment) {
	st.Delete([]byte("hold/" + id))
	a, _ := findAccount(st, p.From)
	a.Reserved -= p.Amount + p.Fee
	store(st, "account/"+p.From, a)
}
