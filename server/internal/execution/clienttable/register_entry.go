package clienttable

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The register is stored as the only result of a dedicated entry. Checkpoints, saves, state transfers and backups
// therefore carry it like any other result.

// registerID is the client id of the register's entry. It is not valid UTF-8, so no client can use it or ask for its
// result. It belongs to the name "admin", whose entries are never evicted.
const registerID = request.AdminClient + "/\xff"

// Register returns the register. The caller may modify it, and Flush stores the changes.
func (t *Table) Register() *Register { return &t.grants.register }

// loadRegister decodes the register in an entry of a verified client table. The entry may be nil.
func loadRegister(c *Client) Register {
	if c == nil || !c.executed(c.low) {
		return NewRegister()
	}

	r, err := DecodeRegister(c.outcome(c.low, 0).Value)
	if err != nil {
		panic(fmt.Sprintf("execution: cannot decode the register of proposals: %v (a bug: please report it)", err))
	}
	return r
}

// RegisterIn returns the register if a piece of a client table holds it, and otherwise nil.
func (t *Table) RegisterIn(piece []byte) (*Register, error) {
	if r := crypto.NewReader(piece); string(r.Bytes()) != registerID {
		return nil, nil
	}

	c, err := t.parseClient(piece)
	if err != nil || !c.executed(c.low) {
		return nil, err
	}
	r, err := DecodeRegister(c.outcome(c.low, 0).Value)
	return &r, err
}

// saveRegister writes the register to the client table if batch n has changed it. Each version is stored under the
// next request number and closes the previous one, because state transfer assumes that results never change.
func (t *Table) saveRegister(n uint64) {
	r := &t.grants.register
	if !r.Changed {
		return
	}
	r.Changed = false

	c := t.open([]byte(registerID), nil, n)
	x := c.high
	value := r.Encode()
	c.slide(x)
	c.MarkExecuted(x, n, 0, request.StatusOK, 0)

	// StoreResult is bypassed, because it would replace a large register with a tombstone.
	c.writablePage(x).putValue(x%PageSize, false, value)
	c.bytes += len(value)
}

// HasRegister reports whether the client table has room for the register. It lacks room only if admin_quorum is 1 and
// the administrators have used up their client ids. In that case, proposals take effect without being recorded.
func (t *Table) HasRegister(r request.AdminRules) bool {
	return r.Separate() || t.byName[registerID] != nil || t.grants.ids[request.AdminClient] < AdminIDs
}
