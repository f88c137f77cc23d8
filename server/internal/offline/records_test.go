package offline

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// readNewer reads text as a newer record, and returns the number of its acts and the MiB that were allocated.
func readNewer(t *testing.T, text string) (acts int, allocated uint64, err error) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "record")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	x, err := Evidence{}.readRecord(name, crypto.ClusterID{})
	runtime.ReadMemStats(&after)
	return len(x.acts), (after.TotalAlloc - before.TotalAlloc) >> 20, err
}

// savedTrail returns n acts in JSON, each of which has the given fields.
func savedTrail(n int, fields string) string {
	acts := make([]string, n)
	for i := range acts {
		acts[i] = fmt.Sprintf(`{"serial":%d%s}`, i+1, fields)
	}
	return "[" + strings.Join(acts, ",") + "]"
}

func TestASavedTrailMustBeComplete(t *testing.T) {
	long := savedTrail(30, `,"reason":"`+strings.Repeat("x", 100<<10)+`"`)
	if acts, _, err := readNewer(t, long); err != nil || acts != 30 {
		t.Errorf("got %d acts and the error %v, want 30 acts", acts, err)
	}
	for _, text := range []string{
		``, `[]`, `{"serial":1}`, `0 {"serial":1}`, `[{"serial":2}]`, `[{"serial":1}`, `[{"serial":1},{"serial":3}]`,
	} {
		if _, _, err := readNewer(t, text); err == nil || !strings.Contains(err.Error(), "not the complete output") {
			t.Errorf("%s: got the error %v, want one about an incomplete trail", text, err)
		}
	}
}

func TestACraftedTrailIsRefusedBeforeItFillsTheMemory(t *testing.T) {
	longtest.Slow(t)
	changes := func(n int) string { return `,"changes":[{}` + strings.Repeat(",{}", n-1) + "]" }
	for _, tt := range []struct {
		name, text, want string
		most             uint64 // most is in MiB, and includes garbage.
	}{
		{"empty acts", `[{"serial":1}` + strings.Repeat(",{}", 1<<19) + "]", "not the complete output", 16},
		{"one huge act", savedTrail(1, changes(1<<20)), "too large", 16},
		{"many acts", savedTrail(600_000, ""), "too large", 768},
		{"many changes", savedTrail(20_000, changes(256)), "too large", 768},
	} {
		_, allocated, err := readNewer(t, tt.text)
		if err == nil || !strings.Contains(err.Error(), tt.want) || allocated > tt.most {
			t.Errorf("%s: got the error %v after allocating %d MiB, want %q after at most %d MiB",
				tt.name, err, allocated, tt.want, tt.most)
		}
	}
}

func TestAForgedStateBehindAGenuineHeaderIsNotLoaded(t *testing.T) {
	cfg, err := config.Parse("test", []byte("nodes: [{host: localhost, port: 1}]"))
	if err != nil {
		t.Fatal(err)
	}
	id := cfg.ClusterID
	h := &backup.Header{Cluster: id, Agreed: cfg.Agreed(), State: message.State{N: 128, ConfigDigest: cfg.Digest()}}
	h.Certificate.Votes = []message.Checkpoint{{N: 128, Incarnation: 1, Digest: message.CheckpointDigest(id, &h.State)}}
	v := &h.Certificate.Votes[0]
	v.Signature = crypto.DevelopmentSigner(id, 0).Sign(id, crypto.TagCheckpoint, v.AppendSigned(nil))
	key := []byte("key")
	piece := &execution.Piece{
		Component: message.Application, Index: uint32(merkle.BucketOf(key)),
		Data: crypto.AppendBytes(crypto.AppendBytes(nil, key), key),
	}
	file := backup.AppendEnd(backup.AppendPiece(backup.AppendHeader(nil, h), piece))
	e, err := loadBackup(strings.NewReader(string(file)), cfg)
	if e != nil || err == nil || !strings.Contains(err.Error(), "the certified digest") {
		t.Errorf("got the error %v, and loading has begun: %t; want a wrong digest to be found first", err, e != nil)
	}
}
