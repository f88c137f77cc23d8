package seals

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// fileName is the file in a data directory that lists the seals which the host has carried out.
const fileName = "seals"

// Write stores a host's seals in its data directory.
func Write(dir string, own []Seal) error {
	var b []byte
	for _, s := range own {
		b = crypto.AppendU64(b, uint64(s.Era))
		b = crypto.AppendU64(b, s.Last)
		b = crypto.AppendU64(b, s.Kept)
	}
	return file.WriteFileAtomic(filepath.Join(dir, fileName), crypto.AppendU32(b, crc32.ChecksumIEEE(b)))
}

// Read returns the seals that Write has stored. If the file is lost or damaged, it returns none, as for a replica that
// has lost its disk.
func Read(dir string) (own []Seal) {
	b, err := os.ReadFile(filepath.Join(dir, fileName))
	end := len(b) - crc32.Size
	if err != nil || end < 0 || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil
	}

	for in := crypto.NewReader(b[:end]); in.Len() > 0 && in.Err() == nil; {
		own = append(own, Seal{Era: feed.Era(in.U64()), Last: in.U64(), Kept: in.U64()})
	}
	return own
}
