package feed

import (
	"context"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A plain position names no batch that could be compared, so all that can be said of it is whether a rollback may have
// used its number again. The streams and questions of clients carry plain positions in any history, and must not be
// refused for that. A position that is to be checked is therefore dated: it has a stamp without an era, whose time is
// that of the last rollback that it is known to follow. A replica that knows nothing of rollbacks ignores such a stamp.

// beforeAll is the date of a position that is not known to follow any rollback.
const beforeAll = 1

// Checked returns the cursor in a form that is refused if a rollback may have used its position again. Every position
// that a user supplies must pass through it.
func (c Cursor) Checked() Cursor {
	if c.isPlain() && c.Seen() > 0 {
		c.Stamp.TimeUS = beforeAll
	}
	return c
}

func (c Cursor) isPlain() bool { return c.Stamp == Stamp{} }

// IsDated reports whether the cursor's stamp has only a date.
func (c Cursor) IsDated() bool { return !c.Stamped() && !c.isPlain() }

// Dated returns the cursor to hand out for a position whose last batch is unknown, as after a gap. It stays plain if a
// plain position would be accepted.
func Dated(p Position, last rules.Rollback) Cursor {
	c := Cursor{Position: p}
	if c.Checked().Reused(last) != nil {
		c.Stamp.TimeUS = last.TimeUS
	}
	return c
}

// Reused returns an error if the cursor is dated, and a rollback since then may have used its position again.
func (c Cursor) Reused(last rules.Rollback) *ReusedError {
	if !c.IsDated() || c.Seen() == 0 || c.Stamp.TimeUS == last.TimeUS {
		return nil
	}

	limit := Cursor{Position: Position{Batch: last.First + 1}, Stamp: Stamp{TimeUS: last.TimeUS}}
	if !last.Happened() || c.Seen() <= last.First {
		if c.Stamp.TimeUS == beforeAll {
			return nil
		}

		// This history has never dated such a position, so another one has, which may have left it at any batch.
		limit.Batch = 1
	}
	return &ReusedError{At: c.Position, Limit: limit}
}

// A ReusedError refuses a dated cursor. It matches ErrOtherHistory.
type ReusedError struct {
	At    Position
	Limit Cursor // Limit is the highest position that has not been used again, with the date of the last rollback.
}

// Current returns the refused position as a cursor of the current history.
func (e *ReusedError) Current() Cursor { return Cursor{Position: e.At, Stamp: e.Limit.Stamp} }

func (e *ReusedError) Error() string {
	return fmt.Sprintf("position %v may belong to another history, because a restore or a seal has used the positions "+
		"after %v again: continue from the resume of an entry, or rebuild what you have derived from the feed; "+
		"if you are sure that the position dates from after the last recovery, pass %v",
		e.At, e.Limit.Position, e.Current())
}

func (e *ReusedError) Unwrap() error { return ErrOtherHistory }

// Date is like Dated for a position of the cluster's current history.
func (h *Hub) Date(ctx context.Context, p Position) (Cursor, error) {
	plain := Cursor{Position: p}
	_, err := h.Locate(ctx, plain.Checked())
	if reused, ok := errors.AsType[*ReusedError](err); ok {
		return reused.Current(), nil
	}
	return plain, err
}
