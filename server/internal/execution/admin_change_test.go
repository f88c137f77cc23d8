package execution

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// memberConfig configures four replicas and an administrator. It uses a toy format for settings: one digit for each
// replica's key, with 0 for a removed replica, then a space, and then one digit each for the checkpoint interval and
// the limit on clients.
func memberConfig(c *Config) {
	signedConfig(c)
	epochConfig(c)
	first := c.Params
	c.Settle = func(settings []byte) (message.Params, error) {
		keys, rest, ok := strings.Cut(string(settings), " ")
		if !ok || len(rest) < 2 {
			return message.Params{}, errors.New("no settings")
		}
		p := first
		p.N, p.Keys, p.ConfigDigest, p.Settle = len(keys), nil, c.Cluster.ValueDigest(settings), c.Settle
		for _, k := range keys {
			var key crypto.PublicKey
			if k != '0' {
				key = crypto.PublicKey{byte(k)}
			}
			p.Keys = append(p.Keys, key)
		}
		p.Interval = uint64(rest[0] - '0')
		p.Window = 2 * p.Interval
		p.MaxClients = int(rest[1]-'0')*10 + AdminIDs
		if strings.HasSuffix(rest, "another admin") {
			p.Admins = [][32]byte{{9}}
		}
		if strings.HasSuffix(rest, "smaller batches") {
			p.Limits.MaxBatchBytes--
		}
		return p, nil
	}
}

// change orders a change of the configuration.
func (a *authority) change(from crypto.Digest, settings string) (result string, next *message.Epoch) {
	a.t.Helper()
	a.number++
	c := request.Change{From: from, Settings: []byte(settings)}
	out := a.runTo(a.lastN+1, signedBy(a.t, 0, "admin", request.KindConfig, a.number, c.AppendOp(nil)))
	return string(out.Blocks[0].Results[0].Value), out.Executed.Next
}

func TestSection12_AChangeThatWouldStopTheClusterIsRefused(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, memberConfig)}
	for settings, want := range map[string]string{
		"1234 49, smaller batches": "can only rise",
		"nothing":                  "no settings",
		"1230 49":                  "3 replicas with a vote would be left",
		"12305 49":                 "3 replicas with a vote would be left", // A new replica cannot vote yet.
		"123 49":                   "3 replicas with a vote would be left",
	} {
		if got, next := a.change(a.SettingsDigest(), settings); !strings.HasPrefix(got, "ERROR ") ||
			!strings.Contains(got, want) || next != nil {
			t.Errorf("change to %q: got %s, want an error with %q", settings, got, want)
		}
	}
	if got, next := a.change(crypto.Digest{1}, "12345 49"); !strings.Contains(got, "has changed meanwhile") ||
		next != nil {
		t.Errorf("a change that cites outdated settings: got %s, want a refusal", got)
	}
}

func TestSection12_AnAddedReplicaVotesWhenItHasAsked(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, memberConfig)}
	got, next := a.change(a.SettingsDigest(), "12345 49")
	if next == nil || next.Replicas[4].Number != 0 || next.Replicas[3].Number != 1 ||
		!strings.HasPrefix(got, "epoch 1 begins after batch ") {
		t.Fatalf("adding a replica: got %s and the next epoch %+v, want a new replica without a vote", got, next)
	}
	a.runTo(next.Boundary + 1)
	if a.cfg.N != 5 || a.cfg.MaxClients != 90+AdminIDs {
		t.Errorf("the next epoch has the parameters %+v, want 5 replicas and the new max_clients", a.cfg.Params)
	}
	a.cfg.CheckRejoin = func(int, crypto.PublicKey, *request.GroupView) bool { return true }
	out := a.runTo(a.lastN+1, rejoinOf(t, 4, 4, 1, 77))
	if joined := out.Executed.Next; joined == nil || joined.Number != 2 || joined.Replicas[4].Number != 1 ||
		string(joined.Settings) != "12345 49" {
		t.Fatalf("after the request to rejoin, the next epoch is %+v, want epoch 2 with a vote for replica 4", joined)
	}
	a.runTo(out.Executed.Next.Boundary + 1)
	if got, next := a.change(a.SettingsDigest(), "02345 49"); next == nil || next.Replicas[0].Number != 0 {
		t.Errorf("removing replica 0: got %s, want an epoch in which it has no vote", got)
	}
}

// The first state of an epoch must be a checkpoint under both the old interval and the new one.
func TestSection12_AnEpochBeginsWithACheckpointOfItsInterval(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, memberConfig)}
	got, next := a.change(a.SettingsDigest(), "1234 79")
	if next == nil || next.Boundary%4 != 0 || next.Boundary%7 != 0 {
		t.Fatalf("got %s and the next epoch %+v, want a boundary that is a multiple of both 4 and 7", got, next)
	}
	if got, again := a.change(a.SettingsDigest(), "1234 59"); !strings.Contains(got, "ask again when it has begun") ||
		again.Boundary != next.Boundary {
		t.Errorf("changing the interval before the boundary: got %s, want a refusal", got)
	}
	if got, again := a.change(a.SettingsDigest(), "1234 78"); again == nil || again.Number != 1 ||
		string(again.Settings) != "1234 78" {
		t.Errorf("changing a limit before the boundary: got %s and %+v, want the new settings in epoch 1", got, again)
	}
}

// Replicas must stop waiting for a former administrator's requests. Otherwise the next primary, which refuses to
// order them, would be replaced.
func TestSection12_RequestsOfAFormerAdministratorAreNotAwaited(t *testing.T) {
	for settings, want := range map[string]string{"1234 49": "", "1234 49, another admin": request.AdminClient} {
		a := &authority{lab: newLab(t, &echo{}, memberConfig)}
		_, next := a.change(a.SettingsDigest(), settings)
		if got := strings.Join(a.runTo(next.Boundary).Executed.Revoked, " "); got != want {
			t.Errorf("%s: the boundary revokes %q, want %q", settings, got, want)
		}
	}
}

// When limits are raised, the configuration file keeps its old values.
func TestSection12_AStateAboveTheLimitsOfTheFileIsLoadedAndFetched(t *testing.T) {
	cfg := labConfig()
	memberConfig(&cfg)
	cfg.MaxClients, cfg.SaveBytes, cfg.Self = 2, 1, 3
	h := newHost(t, cfg, newKV)
	for n := uint64(1); n <= 20; n++ {
		var groups []request.GroupView
		if n == 1 {
			c := request.Change{From: h.SettingsDigest(), Settings: []byte("1234 49")}
			groups = append(groups, signedBy(t, 0, "admin", request.KindConfig, 1, c.AppendOp(nil)))
		} else if n > 12 { // The new epoch begins after batch 12.
			groups = append(groups, signedBy(t, 0, fmt.Sprint("admin/", n), request.KindOperation, 1, []byte("put k v")))
		}
		b := message.NewBatch(cfg.Cluster, message.Header{N: n}, groups)
		h.execute(&consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: n%4 == 0})
		h.settle()
	}
	empty, err := New(cfg, newKV())
	if err != nil {
		t.Fatal(err)
	}
	r := newRing(t, 0, 0, puts)
	r.engines = []*Engine{h.Engine, h.Engine, h.Engine, empty}
	r.install(20)
	if loaded := opened(t, h).Clients(); loaded != 9 || empty.Clients() != 9 {
		t.Errorf("%d clients are loaded and %d fetched, want 9", loaded, empty.Clients())
	}
}

func TestSection12_AGrantMustFitIntoTheNextEpoch(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, func(c *Config) {
		memberConfig(c)
		c.MaxClients = 90 + AdminIDs
	})}
	a.change(a.SettingsDigest(), "1234 41")
	if got := a.ask(0, grantFor("alice", 1, request.RightSubmit, 11)); !strings.Contains(got, "are too many") {
		t.Errorf("granting 11 ids when only 10 will be free: got %s, want a refusal", got)
	}
}
