// Package pbftkv is the Go client of the built-in key-value store, the application kv.
//
// A [Store] wraps a [pbftclient.Client]. It puts, gets, deletes and lists entries, and [Store.Atomic] changes several
// of them together if some conditions hold. Keys and values may contain any bytes. [Store.Lock] takes a lock that
// renews itself. docs/kv.md has recipes for a transfer, a rate limit, a queue and a unique name.
//
// Like the client, a Store retries each call until its context ends, and executes a write at most once. To be able to
// repeat a write after that, or after a crash, name it with [Store.Once].
package pbftkv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Client sends the operations of a Store. Both *pbftclient.Client and *pbftclient.Session implement it.
type Client interface {
	Read(ctx context.Context, op []byte) (pbftclient.Result, error)
	Submit(ctx context.Context, op []byte) (pbftclient.Result, error)
	SubmitOnce(ctx context.Context, key string, op []byte) (pbftclient.Result, error)
}

// A Store is the key-value store of a cluster. It is safe for concurrent use.
//
// Besides the errors of the client, its methods return an [*ApplicationError] if the store refuses an operation.
type Store struct {
	client         Client
	idempotencyKey *string
}

// New returns the store of a cluster that runs the application kv, or a custom one that embeds it. If the cluster runs
// log or etcd, the store's calls send nothing, and their errors match [pbftclient.ErrInvalid].
//
// If it runs a program, [Store.Get], [Store.Page], [Store.Keys] and [Store.Entries] read that program's entries, for
// which the client's key needs [pbftclient.RightBackup]. The other calls fail in the same way as for log.
//
// To recognise log and etcd, and for a list of several pages of kv, the client must be connected to the replicas
// themselves. If c wraps a client, it must embed it.
func New(c Client) *Store { return &Store{client: c} }

// Once returns a Store for one write, which has the given idempotency key:
//
//	err := store.Once("invoice-481").Put(ctx, "paid", []byte("5"))
//
// However often that call is repeated, the write is executed only once, and has the same outcome. See
// [pbftclient.Session.SubmitOnce].
func (s *Store) Once(idempotencyKey string) *Store {
	return &Store{client: s.client, idempotencyKey: &idempotencyKey}
}

// needsJSON reports whether the text form cannot express a key. That form is otherwise preferred, because every cluster
// has it, it has room for larger values, and a repeat must match what an earlier release has sent.
func needsJSON(key string) bool { return strings.Contains(key, " ") }

// Get returns the value of a key, and reports whether the key exists.
func (s *Store) Get(ctx context.Context, key string) (value []byte, found bool, err error) {
	switch src, err := s.programEntries(ctx); {
	case err != nil:
		return nil, false, err
	case src != nil:
		return getOfProgram(ctx, src, key)
	}

	if needsJSON(key) {
		r, err := s.sendJSON(ctx, kvop.Op{Verb: kvop.Get, Key: []byte(key)})
		return r.Value, r.Status == kvop.OK, err
	}

	// This changes nothing and, unlike a get, has results that cannot be confused with a value.
	const absent = string(kvop.NotFound)
	r, err := s.read(ctx, text(kvop.CAS, key, absent, absent))
	if err != nil {
		return nil, false, err
	}
	if value, ok := bytes.CutPrefix(r.Value, []byte(kvop.Mismatch+" ")); ok {
		return value, true, nil
	}

	found, err = succeeded(r)
	if !found {
		return nil, false, err
	}
	return []byte(absent), true, nil
}

// Put stores a value under a key, which then does not expire, even if it was going to.
func (s *Store) Put(ctx context.Context, key string, value []byte) error {
	if needsJSON(key) {
		_, err := s.sendJSON(ctx, kvop.Op{Verb: kvop.Put, Key: []byte(key), Value: value})
		return err
	}

	r, err := s.write(ctx, text(kvop.Put, key, string(value)))
	if err == nil {
		_, err = succeeded(r)
	}
	return err
}

// Delete removes a key, and reports whether it existed.
func (s *Store) Delete(ctx context.Context, key string) (existed bool, err error) {
	if needsJSON(key) {
		r, err := s.sendJSON(ctx, kvop.Op{Verb: kvop.Delete, Key: []byte(key)})
		return r.Status == kvop.OK, err
	}

	r, err := s.write(ctx, text(kvop.Delete, key))
	if err != nil {
		return false, err
	}
	return succeeded(r)
}

// Keys yields the keys that begin with a prefix, in ascending order. They are the keys of one moment, so it reads all
// of them before it yields the first. [Store.Page] needs less memory. An error ends the iteration.
//
// If the list needs several pages and the cluster is executing requests, Keys takes it from a copy that
// [pbftclient.Client.Mirror] would make, which includes the values. A custom application has no such copy, so Keys then
// tries a few times for a quiet moment, and fails if there is none.
func (s *Store) Keys(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for entry, err := range s.list(ctx, prefix, false) {
			if !yield(entry.Key, err) {
				return
			}
		}
	}
}

// An Entry is a key with its value.
type Entry struct {
	Key   string
	Value []byte
}

// Entries is like [Store.Keys], but yields the values too. It needs version 8 of the rules.
func (s *Store) Entries(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	return s.list(ctx, prefix, true)
}

// PageOptions select a page of [Store.Page]. The zero value selects the first 1,000 keys.
type PageOptions struct {
	After  string // After is the key after which the page begins.
	Limit  int    // Limit is the most entries that the page has. Its default and maximum is 1,000.
	Values bool   // Values adds the values to the entries. It needs version 8 of the rules.
}

// Page returns the first entries whose keys begin with a prefix, in ascending order, and reports whether more follow.
// It is a single read, so a large page may end early. Pass its last key as After to get the next page, which may show a
// later state.
func (s *Store) Page(ctx context.Context, prefix string, o PageOptions) (page []Entry, more bool, err error) {
	if o.Limit < 0 || o.Limit > kvop.MaxListed {
		return nil, false, invalid("the limit of a page must be between 1 and %d, got %d", kvop.MaxListed, o.Limit)
	}

	switch src, err := s.programEntries(ctx); {
	case err != nil:
		return nil, false, err
	case src != nil:
		wanted := mirror.Range{Prefix: prefix, After: o.After, Limit: cmp.Or(o.Limit, kvop.MaxListed), Values: o.Values}
		return pageOfProgram(ctx, src, wanted)
	case o.Limit == 0 && !o.Values:
		return s.pageOfKeys(ctx, prefix, o.After)
	}

	op := kvop.Op{Verb: kvop.List, Key: []byte(prefix), After: []byte(o.After), Limit: o.Limit, Values: o.Values}
	return s.pageInJSON(ctx, op)
}

func (s *Store) list(ctx context.Context, prefix string, values bool) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		all, err := s.readList(ctx, prefix, values)
		if err != nil {
			yield(Entry{}, err)
			return
		}

		for _, entry := range all {
			if !yield(entry, nil) {
				return
			}
		}
	}
}

func (s *Store) readList(ctx context.Context, prefix string, values bool) ([]Entry, error) {
	app, err := s.application(ctx)
	if err != nil {
		return nil, err
	}

	list := mirror.List[Entry]{Prefix: prefix, Values: values, Mirrored: app == "kv" || app == rules.ProgramApp}
	list.Page = func(ctx context.Context, after string, _ int) ([]Entry, bool, error) {
		return s.Page(ctx, prefix, PageOptions{After: after, Values: values})
	}
	if app != "" { // A client that a program has wrapped says nothing.
		list.Source = ownClient(s.client).MirrorSource()
	}

	all, err := list.Read(ctx)
	if errors.Is(err, mirror.ErrNoMoment) {
		return nil, fmt.Errorf("pbftkv: %w; Store.Page reads one page at a time", err)
	}
	return all, err
}

func (s *Store) pageOfKeys(ctx context.Context, prefix, after string) (page []Entry, more bool, err error) {
	inJSON := kvop.Op{Verb: kvop.List, Key: []byte(prefix), After: []byte(after)}
	if needsJSON(prefix) || needsJSON(after) {
		return s.pageInJSON(ctx, inJSON)
	}

	r, err := s.read(ctx, text(kvop.List, prefix, after))
	if err != nil {
		return nil, false, err
	}
	if string(r.Value) == phrase.ListNeedsJSON {
		return s.pageInJSON(ctx, inJSON)
	}

	words := strings.Split(string(r.Value), " ")
	more = words[0] == "MORE"
	if !more && words[0] != string(kvop.OK) {
		return nil, false, listFailure(r)
	}
	for _, key := range words[1:] {
		page = append(page, Entry{Key: key})
	}
	return page, more, nil
}

func (s *Store) pageInJSON(ctx context.Context, op kvop.Op) (page []Entry, more bool, err error) {
	r, err := s.sendJSON(ctx, op)
	for i, key := range r.Keys {
		entry := Entry{Key: string(key)}
		if i < len(r.Values) {
			entry.Value = r.Values[i]
		}
		page = append(page, entry)
	}
	return page, r.More, err
}
