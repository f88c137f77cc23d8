package execution

import (
	"bytes"
	"fmt"
	"iter"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/kvstate"
)

// programHost implements deployment.Host.
type programHost struct {
	engine *Engine

	// Parsing the settings takes far longer than a program pays for, so the result is kept until they change.
	settings      []byte
	owners        rules.Owners
	organisations map[string]bool
	names         []string // the sorted names, without rules.Leaving
}

// Host implements deployment.Hosted.
func (s *appState) Host() deployment.Host {
	host := &s.engine.run.host
	host.engine = s.engine
	return host
}

func (h *programHost) readSettings() {
	settings := h.engine.latestSettings()
	if bytes.Equal(settings, h.settings) {
		return
	}

	h.settings = settings
	h.owners = rules.OwnersOf(settings)
	h.organisations = map[string]bool{}
	for _, name := range h.owners.Names() {
		h.organisations[name] = true
	}
	h.names = slices.DeleteFunc(h.owners.Names(), func(name string) bool { return name == rules.Leaving })
}

// OrganisationOf names only present organisations. A client's system entry may also hold rules.Nobody, or a name that
// is gone.
func (h *programHost) OrganisationOf(name string) string {
	h.readSettings()
	if owner := h.engine.OrganisationOf(name); h.organisations[owner] {
		return owner
	}
	return ""
}

func (h *programHost) Organisations() []string {
	h.readSettings()
	return h.names
}

func (h *programHost) OrganisationID(name string) string {
	return deployment.OrganisationIDs{Store: h.engine.store}.Of(name)
}

// Signer tells administrators apart by their keys, because they share some client ids. Holders of the admin right may
// use the same name, but not for operations.
func (h *programHost) Signer(client string, number uint64) deployment.Identity {
	if name := request.NameOf(client); name != request.AdminClient {
		return deployment.Identity{Organisation: h.OrganisationOf(name)}
	}

	h.readSettings()
	for _, item := range h.engine.run.requests {
		if (item.operation || item.read) && item.result.Number == number && item.client.Name() == client {
			key := crypto.FormatPublicKey(item.signer[:])
			return deployment.Identity{Organisation: h.owners[key], Administrator: key}
		}
	}
	panic(fmt.Sprintf("execution: the batch has no operation %d of %q (a bug: please report it)", number, client))
}

func (h *programHost) KeysDescending(start, end []byte) iter.Seq[[]byte] {
	return merkle.KeysDescending(h.engine.store, start, end)
}

func (h *programHost) Timers() iter.Seq2[[]byte, int64] { return h.engine.store.Timers() }

func (h *programHost) TimerIndexBytes() int { return merkle.TimerIndexBytes(h.engine.store) }

func (h *programHost) SpaceIndexBytes(space int) int {
	return kvstate.SpaceIndexBytes(h.engine.store, space)
}

// chargesExpiry reports whether the application is kv, and charges its expiring keys for their places in the index.
func (e *Engine) chargesExpiry() bool {
	return e.RunsKV() && e.cfg.RulesVersion >= rules.KVChargedExpirySince
}

// chargesSpaces reports whether a timer's place in the index counts towards the quota of its space.
func (e *Engine) chargesSpaces() bool {
	inProgram := e.cfg.RulesVersion >= rules.ChargedSpacesSince && e.Program().Language >= deployment.ChargedTimersSince
	return inProgram || e.chargesExpiry()
}

// chargedBytes returns the size that counts towards max_state_bytes.
func (e *Engine) chargedBytes() int {
	if e.chargesExpiry() || e.Program().Language >= deployment.ChargedTimersSince {
		return e.store.Size() + merkle.TimerIndexBytes(e.store)
	}
	return e.store.Size()
}
