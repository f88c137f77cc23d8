package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// This file lists the entries that the store or a program had at one moment, however many pages they need.
//
// The store keeps no earlier sets of keys, so pages that are read in turn may show different states. Together they can
// lack a key that has moved in between, or have it twice. They are therefore accepted only if the cluster's position is
// the same before and after them. A busy cluster is listed from a mirror's first copy instead, which costs more,
// because it has the values too and knows no limit.

// attempts is how often a list begins afresh, either in pages or as a copy, before it fails.
const attempts = 5

// ErrNoMoment means that a list needs several pages, which could not be read as of one moment.
var ErrNoMoment = errors.New("the list needs several pages, which cannot be read as of one moment")

var (
	errMoved = errors.New("the cluster kept executing requests")
	errReset = errors.New("the replicas keep too little history to complete a copy")
)

// entry is the underlying type of the callers' entries.
type entry = struct {
	Key   string
	Value []byte
}

// A List describes the entries that a caller wants, and how to get them.
type List[E ~entry] struct {
	Prefix string
	After  string // After is the key after which the list begins.
	Limit  int    // Limit is the most entries that the list has, or 0 if there is no limit.
	Values bool   // Values is set if the pages have the values too.

	// Page reads the first entries that follow a key, and reports whether there are more. limit is as in Limit.
	Page func(ctx context.Context, after string, limit int) (page []E, more bool, err error)

	// Source is used only if the list has several pages. If it is nil, such a list fails.
	Source Source

	// Mirrored is set for kv itself, and for a program. Another application may list other keys than it stores.
	Mirrored bool
}

// Read returns the entries in ascending order.
func (l List[E]) Read(ctx context.Context) ([]E, error) {
	first, more, err := l.Page(ctx, l.After, l.Limit)
	switch {
	case err != nil || !more || l.isFull(first):
		return first, err
	case l.Source == nil:
		return nil, fmt.Errorf("%w: this client cannot ask for the cluster's position", ErrNoMoment)
	}

	var obstacle error
	pauses := wait.Backoff{First: 50 * time.Millisecond, Max: time.Second}
	for range attempts {
		all, err := l.readPages(ctx)
		if !errors.Is(err, errMoved) {
			return all, err
		}

		if l.Mirrored && obstacle == nil {
			if all, obstacle = l.readCopy(ctx); obstacle == nil || ctx.Err() != nil {
				return all, obstacle
			}
		}
		if !wait.Sleep(ctx, pauses.Next()) {
			return nil, fmt.Errorf("%w: %w: %w", ErrNoMoment, errMoved, ctx.Err())
		}
	}

	if obstacle != nil {
		return nil, fmt.Errorf("%w: %w, and a mirror has failed: %s", ErrNoMoment, errMoved, obstacle.Error())
	}
	return nil, fmt.Errorf("%w: %w", ErrNoMoment, errMoved)
}

func (l List[E]) isFull(entries []E) bool { return l.Limit > 0 && len(entries) >= l.Limit }

// readPages reads all pages. It returns errMoved as soon as the cluster has executed another batch.
func (l List[E]) readPages(ctx context.Context) (all []E, _ error) {
	began, _, err := Now(ctx, l.Source)
	if err != nil {
		return nil, fmt.Errorf("%w: asking for the cluster's position: %w", ErrNoMoment, err)
	}

	for after := l.After; ; after = entry(all[len(all)-1]).Key {
		page, more, err := l.Page(ctx, after, max(l.Limit-len(all), 0))
		if err != nil {
			return nil, err
		}
		all = append(all, page...)

		switch now, _, err := Now(ctx, l.Source); {
		case err != nil:
			return nil, fmt.Errorf("asking for the cluster's position: %w", err)
		case now != began:
			return nil, errMoved
		case !more || len(page) == 0 || l.isFull(all):
			return all, nil
		}
	}
}

// readCopy takes the entries from a mirror's first copy.
func (l List[E]) readCopy(ctx context.Context) ([]E, error) {
	wanted, err := NewRequest(l.Prefix, "")
	if err != nil {
		return nil, err
	}
	wanted.Once = true

	copied := map[string][]byte{}
	resets := 0
	err = Run(ctx, l.Source, wanted, func(items []Item) error {
		for _, item := range items {
			switch {
			case item.Kind == Reset:
				clear(copied)
				resets++
			case item.Kind == Delete:
				delete(copied, string(item.Key))
			case item.Kind != Put:
			case l.After != "" && string(item.Key) <= l.After:
			case l.Values:
				copied[string(item.Key)] = append([]byte{}, item.Value...)
			default:
				copied[string(item.Key)] = nil
			}
		}

		if resets > attempts {
			return errReset
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	var all []E
	for _, key := range slices.Sorted(maps.Keys(copied)) {
		if l.isFull(all) {
			break
		}
		all = append(all, E(entry{Key: key, Value: copied[key]}))
	}
	return all, nil
}
