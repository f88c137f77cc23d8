package crashfs

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Disk is an in-memory implementation of file.FS. Its methods are safe for concurrent use.
type Disk struct {
	// OnOp, if it is not nil, is called before each operation that changes the disk. If it returns ErrCrash, the
	// power fails. Any other error, such as syscall.ENOSPC, fails just that operation: a write may then be partly
	// applied, while other operations have no effect. OnOp may itself use the disk. Set it only while no other
	// goroutine is using the disk.
	OnOp func(Op) error
	// Undo is the number of recent writes that Lose can revert. Each one costs a copy of the data that it overwrote.
	Undo int

	// mu guards the fields below, and the directories and nodes that they refer to.
	mu sync.Mutex
	// dead is set once the power has failed.
	dead bool
	dirs map[string]*dir
	// pending holds the interrupted writes and Creates, oldest first.
	pending []written
	// undo holds the writes that Lose can revert, oldest first.
	undo []written
}

// dir is a directory. now holds its current entries, and durable holds those that are certain to survive a crash.
type dir struct {
	now, durable map[string]*node
	// changes lists the unsynced changes that lead from durable to now.
	changes []change
}

// A change removes the name old from a directory, and then links node under the name new. Either name may be empty.
type change struct {
	op       Op
	old, new string
	node     *node
	// undone is set if the operation was interrupted, so that dir.now does not reflect it.
	undone bool
}

func (c *change) apply(names map[string]*node) {
	if c.old != "" {
		delete(names, c.old)
	}
	if c.new != "" {
		names[c.new] = c.node
	}
}

// node holds the contents of a file. They are durable, except where Disk.pending says otherwise.
type node struct {
	data []byte
	// shared is set if another disk may refer to the same slice, which must then be copied before a write.
	shared bool
}

func (n *node) own() []byte {
	if n.shared {
		n.data = slices.Clone(n.data)
		n.shared = false
	}
	return n.data
}

// written records a write. data is what was written or, in Disk.undo, what was overwritten.
type written struct {
	op   Op
	node *node
	data []byte
	// below is set if the write is already visible to readers, as it is after Kill. It then holds the durable
	// contents underneath the write.
	below []byte
}

// New returns an empty disk.
func New() *Disk { return &Disk{dirs: map[string]*dir{}} }

// ask calls the OnOp hook, without holding the lock, and returns its verdict on op.
func (d *Disk) ask(op Op) error {
	d.mu.Lock()
	hook := d.OnOp
	dead := d.dead
	d.mu.Unlock()
	if dead {
		return ErrCrash
	}
	if hook == nil {
		return nil
	}
	return hook(op)
}

// refused returns the error for a failed operation. If err is ErrCrash, it also marks the disk as dead.
func (d *Disk) refused(op Op, err error) error {
	if errors.Is(err, ErrCrash) {
		d.dead = true
	}
	return fmt.Errorf("%s: %w", op, err)
}

// MkdirAll creates a directory and its parents. They are durable at once.
func (d *Disk) MkdirAll(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dead {
		return fmt.Errorf("make %s: %w", name, ErrCrash)
	}
	for name = filepath.Clean(name); d.dirs[name] == nil; name = filepath.Dir(name) {
		d.dirs[name] = &dir{now: map[string]*node{}, durable: map[string]*node{}}
	}
	return nil
}

// List returns the sorted names of the files in a directory.
func (d *Disk) List(name string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	in := d.dirs[filepath.Clean(name)]
	switch {
	case d.dead:
		return nil, fmt.Errorf("list %s: %w", name, ErrCrash)
	case in == nil:
		return nil, fmt.Errorf("list %s: %w", name, fs.ErrNotExist)
	}
	return slices.Sorted(maps.Keys(in.now)), nil
}

// Create creates a file filled with zeros.
func (d *Disk) Create(name string, size int64, _ func(int64)) (file.File, error) {
	op := Op{Kind: Create, Name: filepath.Clean(name), Size: size}
	asked := d.ask(op)
	d.mu.Lock()
	defer d.mu.Unlock()
	in, base := d.at(op.Name)
	switch {
	case d.dead || (asked != nil && !errors.Is(asked, ErrCrash)):
		return nil, d.refused(op, asked)
	case size < 0 || size%file.Block != 0:
		return nil, fmt.Errorf("%s: the size is not a multiple of %d", op, file.Block)
	case in == nil:
		return nil, d.refused(op, fs.ErrNotExist)
	case in.now[base] != nil:
		return nil, d.refused(op, fs.ErrExist)
	}
	n := &node{data: make([]byte, size)}
	in.changes = append(in.changes, change{op: op, new: base, node: n, undone: asked != nil})
	if asked != nil {
		d.pending = append(d.pending, written{op: op, node: n})
		return nil, d.refused(op, asked)
	}
	in.now[base] = n
	return &handle{d: d, n: n, name: op.Name}, nil
}

// Reserve is the same as Create on this file system.
func (d *Disk) Reserve(name string, size int64) (file.File, error) { return d.Create(name, size, nil) }

// Open opens a file for reading and writing.
func (d *Disk) Open(name string) (file.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find(name)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	return &handle{d: d, n: n, name: filepath.Clean(name)}, nil
}

// Rename renames a file within its directory.
func (d *Disk) Rename(old, new string) error {
	return d.change(Op{Kind: Rename, Name: filepath.Clean(old), To: filepath.Clean(new)})
}

// Remove removes a file.
func (d *Disk) Remove(name string) error {
	return d.change(Op{Kind: Remove, Name: filepath.Clean(name)})
}

func (d *Disk) change(op Op) error {
	asked := d.ask(op)
	d.mu.Lock()
	defer d.mu.Unlock()
	in, base := d.at(op.Name)
	switch {
	case d.dead || (asked != nil && !errors.Is(asked, ErrCrash)):
		return d.refused(op, asked)
	case in == nil || in.now[base] == nil:
		return d.refused(op, fs.ErrNotExist)
	case op.To != "" && filepath.Dir(op.To) != filepath.Dir(op.Name):
		return fmt.Errorf("%s: renaming into another directory is not simulated", op)
	}
	c := change{op: op, old: base, undone: asked != nil}
	if op.To != "" {
		c.new = filepath.Base(op.To)
		c.node = in.now[base]
	}
	in.changes = append(in.changes, c)
	if asked != nil {
		return d.refused(op, asked)
	}
	c.apply(in.now)
	return nil
}

// SyncDir makes all changes to a directory durable.
func (d *Disk) SyncDir(name string) error {
	op := Op{Kind: SyncDir, Name: filepath.Clean(name)}
	asked := d.ask(op)
	d.mu.Lock()
	defer d.mu.Unlock()
	in := d.dirs[op.Name]
	switch {
	case asked != nil:
		return d.refused(op, asked)
	case in == nil:
		return d.refused(op, fs.ErrNotExist)
	}
	for i := range in.changes {
		in.changes[i].apply(in.durable)
	}
	in.changes = in.changes[:0]
	return nil
}

// at splits a clean path into its directory, which is nil if it does not exist, and its base name.
func (d *Disk) at(name string) (*dir, string) {
	return d.dirs[filepath.Dir(name)], filepath.Base(name)
}

func (d *Disk) find(name string) (*node, error) {
	if d.dead {
		return nil, ErrCrash
	}
	in, base := d.at(filepath.Clean(name))
	if in == nil || in.now[base] == nil {
		return nil, fs.ErrNotExist
	}
	return in.now[base], nil
}
