package state

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

const (
	// blockSize is the unit of reading, in bytes. It can be large because most reads are full scans. For
	// comparison, a bucket of an application with a million keys takes 2 KiB.
	blockSize = 16 << 10

	// fileSize is the target size of a file, in bytes. Pebble moves a large file to a lower level without
	// rewriting it, provided that it overlaps no other.
	fileSize = 32 << 20

	// cacheSize is the size of the block cache, in bytes. It is small because there are few reads between saves.
	cacheSize = 4 << 20

	// maxApart is the number of files in the top level at which they are compacted even if none overlaps another.
	// Clients that come and go leave such files behind, and each of them takes a descriptor.
	maxApart = 16
)

// sizes holds the settings that depend on Options.Small. files is the maximum number of open files, and the
// other numbers are in bytes.
type sizes struct {
	memTable, cache, file int64
	block, files          int
	compression           *sstable.CompressionProfile
}

func (o *Options) sizes() sizes {
	if o.Small {
		// Use Pebble's minimum sizes, because a simulation has many short-lived databases.
		return sizes{
			memTable: 64 << 10, cache: 64 << 10, file: 256 << 10, block: 4 << 10, files: 64, compression: sstable.NoCompression,
		}
	}
	return sizes{
		memTable: 256 << 10, cache: cacheSize, file: fileSize, block: blockSize, files: 500,
		compression: sstable.FastestCompression,
	}
}

// options returns the options for Pebble. Saves bypass Pebble's own log and its memtables, so the log is disabled and
// the memtables are as small as possible. Compactions use the cheapest compression. Saves are not compressed, because
// with four replicas that would cost 0.12 µs per 64-byte request, or 3 % of the total.
func (d *DB) options() *pebble.Options {
	size := d.sizes
	o := &pebble.Options{
		FS: d.fs, ReadOnly: d.o.ReadOnly, FormatMajorVersion: pebble.FormatTableFormatV6,
		DisableWAL: true, MemTableSize: uint64(size.memTable), CacheSize: size.cache, MaxOpenFiles: size.files,
		CompactionConcurrencyRange: func() (int, int) { return 1, 1 },
		L0CompactionThreshold:      4,
		L0CompactionFileThreshold:  maxApart,
		L0StopWritesThreshold:      1 << 10,
		LBaseMaxBytes:              2 * size.file,
		Logger:                     &logger{d},
		EventListener: &pebble.EventListener{
			BackgroundError: d.onBackgroundError,
			DataCorruption:  d.onCorruption,
		},
	}

	o.Experimental.CompactionScheduler = d.scheduler
	o.Experimental.SpanPolicyFunc = onePerTable
	for i := range o.TargetFileSizes {
		o.TargetFileSizes[i] = size.file
	}
	for i := range o.Levels {
		o.Levels[i].BlockSize = size.block
		o.Levels[i].IndexBlockSize = 256 << 10
		o.Levels[i].Compression = func() *sstable.CompressionProfile { return size.compression }
	}

	o.EnsureDefaults()
	return o
}
