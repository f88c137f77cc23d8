package execution

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// The audit trail lists every act that has changed who may do what (docs/audit.md). Each act is a system entry in the
// store, so the trail goes wherever the state goes, and takes no room from the application. No act is ever dropped, and
// recording one cannot fail.

// trailKey is the key of the system entry that holds the number of acts, and the number of those that have their final
// date.
var trailKey = []byte("a")

func actKey(serial uint64) []byte { return crypto.AppendU64([]byte{'a'}, serial) }

// pair returns the two numbers in a system entry, or zeros if it does not exist.
func (e *Engine) pair(key []byte) (a, b uint64) {
	if v, ok := e.store.Mark(key); ok {
		return binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:])
	}
	return 0, 0
}

func (e *Engine) setPair(key []byte, a, b uint64) {
	e.store.ForceMark(key, crypto.AppendU64(crypto.AppendU64(nil, a), b))
}

func (e *Engine) keepsTrail() bool { return e.cfg.RulesVersion >= rules.AuditSince }

func (e *Engine) storedAct(serial uint64) request.Act {
	b, _ := e.store.Mark(actKey(serial))
	return request.ReadAct(serial, b)
}

// appendAct adds an act to the trail, and sets its serial number.
func (e *Engine) appendAct(a *request.Act) {
	count, dated := e.pair(trailKey)
	a.Serial = count + 1

	// An act from outside any batch is left for openTrail to date.
	if a.Batch != 0 {
		dated = a.Serial
	}

	e.store.ForceMark(actKey(a.Serial), a.Append(nil))
	e.setPair(trailKey, a.Serial, dated)
}

// reportAct dates an act of the current batch, and passes it to the host for its log.
func (e *Engine) reportAct(a request.Act) *request.Act {
	a.Batch = e.lastN
	a.TimeUS = e.run.wallUS
	nameMembers(&a, e.owners())
	e.out.Acts = append(e.out.Acts, a)
	return &e.out.Acts[len(e.out.Acts)-1]
}

// recordAct reports an act of the current batch, and adds it to the trail if the rules keep one.
func (e *Engine) recordAct(a request.Act) {
	dated := e.reportAct(a)
	if e.keepsTrail() {
		e.appendAct(dated)
	}
}

// openTrail runs at the start of each batch. It begins the trail, and dates the acts that happened outside any batch.
// Every operator seals or restores at a different moment, so the next batch has the first date that all agree on.
func (e *Engine) openTrail() {
	if count, dated := e.pair(trailKey); !e.keepsTrail() || (count > 0 && dated == count) {
		return
	}

	e.beginTrail(e.firstKind(), e.latestSettings())

	count, dated := e.pair(trailKey)
	for serial := dated + 1; serial <= count; serial++ {
		if a := e.storedAct(serial); a.TimeUS == 0 && a.Kind != request.ActStanding {
			e.store.ForceMark(actKey(serial), e.reportAct(a).Append(nil))
		}
	}
	e.setPair(trailKey, count, count)
}

// firstKind returns the kind of the act with which the trail would begin now.
func (e *Engine) firstKind() string {
	switch {
	case !e.keepsTrail():
		return request.ActPresent
	case e.Epoch() == 0: // Raising the version would have begun an epoch.
		return request.ActFounding
	}
	return request.ActStart
}

// latestSettings returns the settings of the most recently ordered epoch.
func (e *Engine) latestSettings() []byte {
	if x := e.epochs.latest(); x != nil && x.Settings != nil {
		return x.Settings
	}
	return e.cfg.Agreed
}

// beginTrail stores the opening of the trail, unless the trail has already begun.
func (e *Engine) beginTrail(kind string, settings []byte) {
	if count, _ := e.pair(trailKey); count > 0 {
		return
	}

	count, act := e.opening(kind, settings)
	for i := range count {
		e.appendAct(new(act(i + 1)))
	}
	e.foundSpaces(settings)
}

// opening describes what a state without a trail still knows: the recorded proposals, then the settings in an act of
// the given kind, and then the grants in force. It returns the number of these acts, and a function that builds one.
func (e *Engine) opening(kind string, settings []byte) (uint64, func(serial uint64) request.Act) {
	record := e.clients.Register().Record
	grants := slices.DeleteFunc(e.Grants(), func(g request.Grant) bool { return g.Rights == 0 })

	return uint64(len(record) + 1 + len(grants)), func(serial uint64) (a request.Act) {
		switch i := int(serial) - 1; {
		case i < len(record):
			a = e.recalledAct(record[i], record[:i])
		case i == len(record):
			a = request.Act{Kind: kind, Changes: compareSettings(nil, settings)}
		default:
			name := grants[i-len(record)-1].Name
			a = request.Act{Kind: request.ActStanding, Client: name, Changes: standing{}.compare(e.standingOf(name))}
		}
		a.Serial = serial
		return a
	}
}

// RecordSeal adds a seal to the audit trail, if the next epoch keeps one. next holds that epoch's agreed values, in the
// form of Config.Agreed. It must be called before LeaveEpochs.
func (e *Engine) RecordSeal(next []byte) {
	if rules.VersionsOf(next).Rules >= rules.AuditSince {
		e.recordBreak(request.ActSeal, e.latestSettings(), next)
	}
}

// RecordRestore adds a restore to the audit trail, if the new cluster keeps one. It must be called after the state has
// been adopted, with the id and the latest settings of the cluster that was backed up.
func (e *Engine) RecordRestore(of crypto.ClusterID, settings []byte) {
	if e.keepsTrail() {
		from := crypto.Digest(of).Hex()
		to := crypto.Digest(e.cfg.Cluster).Hex()
		e.recordBreak(request.ActRestore, settings, e.cfg.Agreed,
			request.Difference{Name: "cluster_id", Before: from, After: to},
			request.Difference{Name: "backup_batch", After: strconv.FormatUint(e.lastN, 10)})
	}
}

// recordBreak adds an act by which the operators of a stopped cluster have replaced its settings. As in an ordered
// change, clients share the fate of their organisation.
func (e *Engine) recordBreak(kind string, before, after []byte, changes ...request.Difference) {
	e.beginTrail(request.ActStart, before)

	if e.lastTimeUS > 0 {
		date := time.UnixMicro(e.dateUS(e.lastTimeUS)).UTC().Format(time.RFC3339)
		changes = append(changes, request.Difference{Name: "state_as_of", After: date})
	}

	a := request.Act{Kind: kind, Changes: append(changes, compareSettings(before, after)...)}
	nameMembers(&a, rules.OwnersOf(before))
	e.appendAct(&a)
	e.recoverSpaces(before, after)

	leaving, renamed := e.followOrganisations(before, after)
	if e.cfg.Limits.Signed && len(leaving)+len(renamed) > 0 {
		var out Output
		for _, revocation := range e.reassignClients(leaving, renamed, request.Act{}, e.lastN+1, &out) {
			e.appendAct(&revocation)
		}

		// No batch is running, so there is no call to EndBatch that would store these changes.
		e.clients.Flush(e.lastN + 1)
	}
}

// actPageBytes is the size at which a page of acts ends.
const actPageBytes = 128 << 10

// Acts returns a page of the acts that follow the given serial number, and the total number of acts. Until the trail
// has begun, these are the acts that it would begin with.
func (e *Engine) Acts(after uint64) (page []request.Act, total uint64) {
	total, _ = e.pair(trailKey)
	act := e.storedAct
	if total == 0 {
		total, act = e.opening(e.firstKind(), e.latestSettings())
	}

	for size := 0; after < total && size < actPageBytes; after++ {
		a := act(after + 1)
		page = append(page, a)
		size += len(a.Append(nil))
	}
	return page, total
}
