package crashfs

import (
	"bytes"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
)

// Copy returns an independent disk with the same durable and volatile state, to stand for an old backup or to
// try several crashes from the same point. File contents are copied on write. Open files continue to refer to
// d. The copy is usable even if d has lost power, and has no OnOp hook.
func (d *Disk) Copy() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := &Disk{dirs: map[string]*dir{}, Undo: d.Undo}
	nodes := map[*node]*node{nil: nil}
	copied := func(n *node) *node {
		if _, known := nodes[n]; !known {
			n.shared = true
			nodes[n] = &node{data: n.data, shared: true}
		}
		return nodes[n]
	}
	all := func(names map[string]*node) map[string]*node {
		names = maps.Clone(names)
		for base, n := range names {
			names[base] = copied(n)
		}
		return names
	}
	for name, in := range d.dirs {
		to := &dir{now: all(in.now), durable: all(in.durable), changes: slices.Clone(in.changes)}
		for i := range to.changes {
			to.changes[i].node = copied(to.changes[i].node)
		}
		c.dirs[name] = to
	}
	for _, w := range d.pending {
		w.node = copied(w.node)
		w.data = slices.Clone(w.data)
		w.below = slices.Clone(w.below)
		c.pending = append(c.pending, w)
	}
	for _, w := range d.undo {
		w.node = copied(w.node)
		c.undo = append(c.undo, w)
	}
	return c
}

// Flip inverts the bits given by mask in the byte at offset off of a file.
func (d *Disk) Flip(name string, off int64, mask byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find(name)
	if err != nil {
		return fmt.Errorf("flip a bit of %s: %w", name, err)
	}
	if off < 0 || off >= int64(len(n.data)) {
		return fmt.Errorf("flip a bit at %d of %s: it has %d bytes", off, name, len(n.data))
	}
	n.own()[off] ^= mask
	return nil
}

// Put durably sets the contents of a file, creating the file if necessary.
func (d *Disk) Put(name string, content []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	in, base := d.at(filepath.Clean(name))
	if in == nil {
		return fmt.Errorf("put %s: there is no such directory", name)
	}
	n := &node{data: slices.Clone(content)}
	in.now[base] = n
	in.durable[base] = n
	return nil
}

// Content returns a copy of the contents of a file.
func (d *Disk) Content(name string) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find(name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return slices.Clone(n.data), nil
}

// Lose reverts the n most recent writes to files in a directory, or as many of them as Undo allows, and returns
// the number reverted. It simulates a device that acknowledges a sync but loses the data.
func (d *Disk) Lose(name string, n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	name = filepath.Clean(name)
	lost := 0
	for i := len(d.undo) - 1; i >= 0 && lost < n; i-- {
		w := d.undo[i]
		if filepath.Dir(w.op.Name) != name {
			continue
		}
		copy(w.node.own()[w.op.Off:], w.data)
		d.undo = slices.Delete(d.undo, i, i+1)
		lost++
	}
	return lost
}

// Same reports whether two disks have the same files with the same contents.
func (d *Disk) Same(o *Disk) bool {
	return maps.EqualFunc(d.flat(), o.flat(), bytes.Equal)
}

// flat returns the contents of all files, keyed by path. The caller must not modify them.
func (d *Disk) flat() map[string][]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := map[string][]byte{}
	for name, in := range d.dirs {
		for base, n := range in.now {
			n.shared = true
			all[filepath.Join(name, base)] = n.data
		}
	}
	return all
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
