//go:build !quick

package command

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// saved takes a backup, and returns the name and the bytes of its file, and the command's output.
func (r *running) saved(t *testing.T, flags ...string) (file string, data []byte, out string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "state.pbft")
	out = r.want(t, exitOK, append([]string{"backup", file}, flags...)...)
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return file, data, out
}

func TestTheHistorySurvivesTwoRestores(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nckpt_interval: 8")
		listing := func() string {
			return r.want(t, exitOK, "dump") + r.want(t, exitOK, "dump", "--from", "1", "--json") +
				r.want(t, exitOK, "dump", "--events")
		}
		for _, key := range []string{"colour", "shade"} {
			r.want(t, exitOK, "submit", "put "+key+" green")
			full, _, _ := r.saved(t, "--history")
			r.want(t, exitOK, "submit", "put "+key+" blue")
			_, increment, _ := r.saved(t, "--since", full)
			want := listing()
			wantAll(t, want, "put colour green", "put "+key+" blue")
			r = r.restore(t, increment, full)
			if got := listing(); got != want {
				t.Fatalf("the restored cluster lists\n%s\nwant\n%s", got, want)
			}
			r.wants(t, exitFailed, "take a full backup", "backup", full+"x", "--since", full)
		}
	})
}

func TestAnIncrementNeedsExactlyItsBases(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "ckpt_interval: 4")
		r.want(t, exitOK, "submit", "monday")
		mon, _, _ := r.saved(t)
		r.want(t, exitOK, "submit", "tuesday")
		tue, data, _ := r.saved(t, "--since", mon)
		if bytes.Contains(data, []byte("monday")) || !bytes.Contains(data, []byte("tuesday")) {
			t.Error("the increment does not hold just the new entry")
		}
		other, _, _ := r.saved(t)
		wed, _, _ := r.saved(t, "--since", tue)
		r.wants(t, exitOK, "is valid", "backup", "verify", wed, "--base", tue, "--base", mon)
		for _, bases := range []string{"", mon, tue, mon + "," + other} {
			r.wants(t, exitFailed, "which is missing", "backup", "verify", wed, "--base="+bases)
		}
		r.wants(t, exitFailed, "does not build on "+wed, "backup", "verify", tue, "--base", mon+","+wed)

		bare, _, _ := r.saved(t, "--history=false")
		wantAll(t, r.want(t, exitFailed, "backup", "verify", bare), "in format 2", "none of the log's entries")
		r.wants(t, exitUsage, "write --history=false", "backup", "--history", "false")
		r.wants(t, exitFailed, "decompress it first", "backup", "verify", tempConfig(t, []byte("\x1f\x8b\x08")))
		_, _, out := r.saved(t, "--since", bare)
		wantAll(t, out, "this is a full backup")
	})
}

func TestNoRecordOfTheHistoryCanBeChanged(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "ckpt_interval: 4")
		r.want(t, exitOK, "submit", "genuine")
		_, data, _ := r.saved(t)
		var records [][]byte
		state := data
		for rest := data[len("pbft backup\n")+2:]; len(rest) > 0; {
			size := 13 + binary.BigEndian.Uint32(rest[5:])
			if rest[0] == 16 {
				state, records = data[:len(data)-len(rest)], nil
			}
			records, rest = append(records, rest[:size]), rest[size:]
		}
		verify := func(parts ...[][]byte) error { // It repairs the indexes and the checksums first.
			b := slices.Clone(state)
			for i, record := range slices.Concat(parts...) {
				at := len(b)
				b = append(b, record[:len(record)-4]...)
				binary.BigEndian.PutUint32(b[at+1:], uint32(i))
				b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b[at:], crc32.MakeTable(crc32.Castagnoli)))
			}
			_, err := pbftbackup.Verify(bytes.NewReader(b), r.Config, pbftbackup.Options{})
			return err
		}
		if err := verify(records); err != nil {
			t.Fatal(err)
		}
		for i, record := range records {
			before, it, after := records[:i], records[i:i+1], records[i+1:]
			if verify(before) == nil || verify(before, after) == nil || verify(before, it, it, after) == nil ||
				len(after) > 0 && verify(before, after[:1], it, after[1:]) == nil {
				t.Errorf("record %d can be cut off, dropped, repeated or moved", i)
			}
			// A forger can repair the final digest too, so the signatures must catch these changes before it does.
			for at := 9; len(before) > 0 && len(after) > 0 && at < len(record)-4; at += longtest.Pick(29, 1) {
				forged := slices.Clone(record)
				forged[at] ^= 1
				if err := verify(before, [][]byte{forged}, after); err == nil || strings.Contains(err.Error(), "or replaced") {
					t.Errorf("changing byte %d of record %d: got %v, want a failed proof", at, i, err)
				}
			}
		}
		batches := slices.IndexFunc(records, func(b []byte) bool { return b[0] == 18 })
		if err := verify(records[:2], records[batches:]); err == nil || !strings.Contains(err.Error(), "f+1 voters") {
			t.Errorf("with one attestation, got %v, want an unconfirmed batch", err)
		}
	})
}
