//go:build !quick

package liar_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// A chronicle is the history of a key that a client has returned.
type chronicle struct {
	key     string
	changes []string
}

// describeChange returns a put as the loaders write it.
func describeChange(client string, number uint64, value []byte) string {
	return fmt.Sprintf("%s %d %s", client, number, value)
}

// history lists the changes of a key. No batch is ever trimmed or lost, so there is no excuse for a gap.
func (p *storeProgram) history(ctx context.Context, key string) error {
	if p.x.mixed { // A replica that cannot search, and a liar that says the same, are enough to refuse the call.
		return nil
	}

	books := p.x.books
	least := books.floor(key)
	items, err := p.store().history(ctx, key)
	if err != nil {
		return fmt.Errorf("the history of %s: %w", key, err)
	}

	last := len(items) - 1
	if last < 0 || items[last] != "end" || slices.Contains(items, "gap") {
		return falsehood("the history of %s is %q", key, items)
	}

	var value int64
	if last > 0 {
		value, _ = strconv.ParseInt(items[last-1][strings.LastIndexByte(items[last-1], ' ')+1:], 10, 64)
	}
	if value < least {
		return falsehood("the history of %s is %q, but the key has had the value %d", key, items, least)
	}

	books.noteValue(key, value)
	books.mu.Lock()
	defer books.mu.Unlock()
	books.chronicles = append(books.chronicles, chronicle{key: key, changes: items[:last]})
	return nil
}

// auditChronicles checks that each history is a beginning of the true one.
func (b *books) auditChronicles(h storeHistory) error {
	for _, c := range b.chronicles {
		if all := h.changes[c.key]; !slices.Equal(c.changes, all[:min(len(c.changes), len(all))]) {
			return falsehood("the history of %s has been %q, but its changes are %q", c.key, c.changes, all)
		}
	}
	return nil
}

func (s goStore) history(ctx context.Context, key string) (items []string, _ error) {
	for x, err := range s.client.KeyHistory(ctx, key, "") {
		switch {
		case err != nil:
			return nil, err
		case x.Kind == pbftclient.HistoryGap:
			items = append(items, "gap")
		case x.Kind == pbftclient.HistoryEnd:
			items = append(items, "end")
		case x.Kind != pbftclient.HistoryProgress:
			items = append(items, describeChange(x.Client, x.Number, x.Value))
		}
	}
	return items, nil
}
