package file

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Method is the way in which WriteSync makes data durable.
type Method string

// Direct uses less CPU than Plain, because it bypasses the page cache. With either method, a write occupies one of
// the GOMAXPROCS processors until the Go runtime's monitor reclaims it. That takes at least 20 µs, and may not happen
// before the write has finished.
const (
	Direct Method = "direct"    // write to a file opened with O_DIRECT and O_DSYNC
	Plain  Method = plainMethod // write, then call fdatasync or its equivalent
)

// SyncMethod returns the method that WriteSync uses for files in dir. If that is not the preferred method, the
// error explains why. The first call for each directory finds out by writing to a temporary file.
func (d *Disk) SyncMethod(dir string) (Method, error) {
	if err := d.mayChange("write in", dir); err != nil {
		return Plain, err
	}
	if d.prefer == Plain {
		return Plain, nil
	}
	dir = filepath.Clean(dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	refused, tried := d.refused[dir]
	if !tried {
		if err := tryDirect(dir); err != nil {
			refused = fmt.Errorf("%s does not work in %s: %w", Direct, dir, err)
		}
		d.refused[dir] = refused
	}
	if refused != nil {
		return Plain, refused
	}
	return Direct, nil
}

// tryDirect writes a block to a temporary file with direct I/O, and reads it back. The offset is an odd
// multiple of Block, so that a device with larger blocks returns an error.
func tryDirect(dir string) error {
	f, err := os.CreateTemp(dir, ".sync-trial-*")
	if err != nil {
		return err
	}
	o := &osFile{f: f, size: 2 * Block}
	o.direct, err = openDirect(f.Name(), true)
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name())) // Windows removes the file only once it is closed.
	}

	err = os.Remove(f.Name())
	if err == nil {
		err = fill(f, o.size, nil)
	}
	if err == nil {
		err = o.try()
	}
	return errors.Join(err, o.Close())
}

func (o *osFile) try() error {
	b := Aligned(Block)
	for i := range b {
		b[i] = byte(i)
	}
	if err := o.write(b, Block); err != nil {
		return err
	}
	read := make([]byte, Block)
	if _, err := o.f.ReadAt(read, Block); err != nil {
		return err
	}
	if !bytes.Equal(read, b) {
		return errors.New("the bytes read back differ from those written")
	}
	return nil
}
