package crashfs

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
)

// Sector is the number of bytes that a device writes atomically.
const Sector = 512

// Power describes a power failure, by deciding which volatile changes survive it. The zero value loses them all.
type Power struct {
	// Kept reports whether an unsynced change to a directory survives. If it is nil, none does.
	Kept func(op Op) bool
	// Filled returns the size, in bytes, that a file is left with if its Create was interrupted but its name
	// survives. If Filled is nil, the file is empty.
	Filled func(op Op) int64
	// Cut decides the outcome of an interrupted write. It is given the previous contents in old and the data being
	// written in fresh, and modifies old in place. If Cut is nil, the write has no effect.
	Cut func(op Op, old, fresh []byte)
}

// Everything returns a Power that keeps all volatile changes.
func Everything() Power { return Prefix(true, math.MaxInt) }

// Prefix returns a Power that keeps the first n bytes of each interrupted write and of each new file. It keeps
// changes to directories if kept is set.
func Prefix(kept bool, n int) Power {
	return Power{
		Kept:   func(Op) bool { return kept },
		Filled: func(op Op) int64 { return min(op.Size, int64(n)) },
		Cut:    func(_ Op, old, fresh []byte) { copy(old, fresh[:min(n, len(fresh))]) },
	}
}

// Random returns a Power that keeps each change to a directory, and each sector of a write, with probability
// 1/2. For one write in four, it keeps a random prefix instead.
func Random(r *rand.Rand) Power {
	return Power{
		Kept:   func(Op) bool { return r.IntN(2) == 0 },
		Filled: func(op Op) int64 { return r.Int64N(op.Size + 1) },
		Cut: func(_ Op, old, fresh []byte) {
			if r.IntN(4) == 0 {
				copy(old, fresh[:r.IntN(len(fresh)+1)])
				return
			}
			for at := 0; at < len(fresh); at += Sector {
				if r.IntN(2) == 0 {
					copy(old[at:], fresh[at:at+Sector])
				}
			}
		},
	}
}

// Crash simulates a power failure, and returns the disk as the next start would find it. Neither d nor its open
// files can be used afterwards. The new disk has no OnOp hook.
func (d *Disk) Crash(p Power) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dead = true
	for i := range d.pending {
		p.settle(&d.pending[i])
	}
	after := &Disk{dirs: d.dirs, undo: d.undo, Undo: d.Undo}
	for _, name := range sortedKeys(d.dirs) {
		in := after.dirs[name]
		for i := range in.changes {
			if c := &in.changes[i]; p.Kept != nil && p.Kept(c.op) {
				c.apply(in.durable)
			}
		}
		in.changes = nil
		in.now = maps.Clone(in.durable)
	}
	d.dirs = nil
	d.pending = nil
	d.undo = nil
	return after
}

// settle decides the outcome of an interrupted write or Create.
func (p *Power) settle(w *written) {
	if w.op.Kind == Create {
		size := int64(0)
		if p.Filled != nil {
			size = p.Filled(w.op)
		}
		w.node.data = w.node.data[:size:size]
		return
	}
	at := w.node.own()[w.op.Off:][:w.op.Size]
	if w.below != nil {
		copy(at, w.below)
	}
	if p.Cut != nil {
		p.Cut(w.op, at, w.data)
	}
}

// Kill simulates the death of the process without a power failure, and returns the disk as the next start would find
// it. p decides how much of each interrupted operation is visible, whereas all completed changes to directories are
// visible. Whatever was not synced remains volatile, so a later Crash can still lose it. Neither d nor its open files
// can be used afterwards. The new disk has no OnOp hook.
func (d *Disk) Kill(p Power) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dead = true
	after := &Disk{dirs: d.dirs, undo: d.undo, Undo: d.Undo}
	for i := range d.pending {
		w := &d.pending[i]
		if w.op.Kind == Create {
			p.settle(w)
			continue
		}
		below := w.below
		if below == nil {
			below = slices.Clone(w.node.data[w.op.Off:][:w.op.Size])
			p.settle(w)
		}
		seen := slices.Clone(w.node.data[w.op.Off:][:w.op.Size])
		after.pending = append(after.pending, written{op: w.op, node: w.node, data: seen, below: below})
	}
	for _, name := range sortedKeys(after.dirs) {
		in := after.dirs[name]
		in.changes = slices.DeleteFunc(in.changes, func(c change) bool {
			return c.undone && (p.Kept == nil || !p.Kept(c.op))
		})
		for i := range in.changes {
			if c := &in.changes[i]; c.undone {
				c.undone = false
				c.apply(in.now)
			}
		}
	}
	d.dirs = nil
	d.pending = nil
	d.undo = nil
	return after
}
