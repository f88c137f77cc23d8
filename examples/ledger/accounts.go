package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/server/statemachine"
)

// An account is stored under "account/NAME", and the lines of its statement under "line/NAME/NUMBER".
type account struct {
	Balance  int64 // Balance is in cents.
	Reserved int64 // Reserved is the part of Balance that holds have set aside.
	Lines    int64 // Lines is the number of lines in the statement.
	Holds    int64 // Holds is the number of holds that the account has ever had.
}

const (
	maxAmount     = 1_000_000_000_000_000 // maxAmount also limits a balance, so that no sum can overflow.
	statementPage = 100
)

var accountName = regexp.MustCompile(`^[\w.-]{1,40}/[\w.-]{1,40}$`)

func bankOf(account string) string {
	bank, _, _ := strings.Cut(account, "/")
	return bank
}

// load decodes the record under key, and reports whether there is one.
func load[T account | payment](st statemachine.View, key string) (record T, found bool) {
	data, found := st.Get([]byte(key))
	found = found && json.Unmarshal(data, &record) == nil
	return record, found
}

// store encodes a record under key. If the state is full, Atomically fails the whole operation.
func store[T account | payment](st statemachine.State, key string, record T) {
	data, _ := json.Marshal(record) // These types can always be encoded.
	st.Put([]byte(key), data)
}

func findAccount(st statemachine.View, name string) (account, error) {
	a, found := load[account](st, "account/"+name)
	if !found {
		return a, fmt.Errorf("there is no account %+q", name)
	}
	return a, nil
}

// ownAccount is like findAccount, but refuses the accounts of other banks.
func ownAccount(st statemachine.View, bank, name string) (account, error) {
	if bankOf(name) != bank {
		return account{}, fmt.Errorf("account %+q does not belong to %+q", name, bank)
	}
	return findAccount(st, name)
}

func parseNumber(what, text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 1 || n > maxAmount {
		return 0, fmt.Errorf("%s must be a whole number between 1 and %d, got %+q", what, int64(maxAmount), text)
	}
	return n, nil
}

func (t teller) open(name string) error {
	if !accountName.MatchString(name) || bankOf(name) != t.bank {
		return fmt.Errorf("the account's name must be %s/ and up to 40 letters, digits or any of _.-, got %+q", t.bank, name)
	}
	if _, err := findAccount(t.st, name); err == nil {
		return fmt.Errorf("account %s already exists", name)
	}

	store(t.st, "account/"+name, account{})
	return nil
}

func (t teller) deposit(name, amountText string) error {
	if _, err := ownAccount(t.st, t.bank, name); err != nil {
		return err
	}
	amount, err := parseNumber("the amount", amountText)
	if err != nil {
		return err
	}

	statemachine.Emit(t.st, "deposit", fmt.Appendf(nil, "%s %d", name, amount))
	return t.book(name, amount, "deposit")
}

// book changes the balance of an account, and adds a line to its statement.
func (t teller) book(name string, amount int64, reason string) error {
	acct, err := findAccount(t.st, name)
	if err != nil {
		return err
	}

	acct.Balance += amount
	acct.Lines++
	switch {
	case acct.Balance < acct.Reserved:
		return fmt.Errorf("account %s does not have enough money", name)
	case acct.Balance > maxAmount:
		return fmt.Errorf("the balance of %s must not exceed %d", name, int64(maxAmount))
	}

	store(t.st, "account/"+name, acct)

	// The line is part of the state, so it must depend on neither this replica's clock nor its time zone.
	when := time.UnixMicro(t.batch.TimeUS).UTC().Format(time.RFC3339)
	t.st.Put(lineKey(name, acct.Lines), fmt.Appendf(nil, "%d %s %+d %s", acct.Lines, when, amount, reason))
	return nil
}

func lineKey(name string, number int64) []byte { return fmt.Appendf(nil, "line/%s/%d", name, number) }

func statement(st statemachine.View, bank, name, firstText string) (string, error) {
	acct, err := ownAccount(st, bank, name)
	if err != nil {
		return "", err
	}
	first, err := parseNumber("the first line", firstText)
	if err != nil {
		return "", err
	}

	var lines []string
	for number := first; number <= acct.Lines && len(lines) < statementPage; number++ {
		line, _ := st.Get(lineKey(name, number))
		lines = append(lines, string(line))
	}
	return strings.Join(lines, "\n"), nil
}
