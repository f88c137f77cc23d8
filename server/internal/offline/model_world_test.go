package offline

import (
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
)

// This file describes the world of the model in model_test.go: three correct hosts and a liar, and what the commands do
// to them. Every decision is made by the real rules. Signatures and files are left out, so the model assumes
// that a liar cannot forge a proof, and that a state is a function of its batches.

const (
	correct = 3 // correct is the number of correct hosts, and the liar's index.
	needed  = 2 // needed is the number of them that make a quorum together with the liar.

	usualInterval  = 2
	raisedInterval = 16
	arbitraryEpoch = 5
	forgedEpoch    = 999_999_999

	null     = '0' // null is a batch without requests. Batches with requests are letters.
	unlisted = '-'
)

// An outset is the first state of an epoch. The zero value stands for the founding.
type outset struct {
	epoch    uint64
	interval uint64
	batches  string
	floor    uint64 // floor is the epoch of the last rollback in the state, or 0.
}

func (s outset) rollsBack() bool { return s.floor == s.epoch }

func (s outset) id() string {
	return string(rune(s.interval)) + string(rune(s.floor)) + s.batches + "/" + strconv.FormatUint(s.epoch, 10)
}

// digest need only tell the states of one epoch apart.
func (s outset) digest() (d crypto.Digest) {
	d[0] = byte(s.interval)
	d[1] = byte(len(s.batches))
	d[2] = byte(s.floor)
	copy(d[3:], s.batches)
	return d
}

// A disk is a data directory.
type disk struct {
	exists      bool
	base        outset // base is the state with which the data began.
	epoch, view uint64
	batches     string // batches has a character for each batch, from the first that the cluster has ordered.
	committed   int
	selected    int  // selected is the last batch that the view began with.
	began       int  // began is the batch after which the epoch began, and the last one with a certificate.
	boundary    int  // boundary is the last batch of the epoch, if the log has ordered another.
	altered     bool // altered is set if an entry of the old history is forged.
}

func (d disk) interval() uint64 { return max(d.base.interval, usualInterval) }

// tail returns the end of the log. Like Extended, it looks up in the history what another tail lists.
func (d disk) tail(other *Tail) *Tail {
	t := &Tail{Epoch: d.epoch, View: d.view, Committed: uint64(d.committed)}
	for i := range len(d.batches) {
		n := uint64(i + 1)
		wanted := false
		if other != nil {
			_, wanted = other.find(n)
		}
		if i >= len(d.base.batches) || wanted {
			t.Batches = append(t.Batches, TailBatch{N: n, Digest: crypto.Digest{d.batches[i]}})
		}
	}
	return t
}

// A note is a Tail that can be compared.
type note struct {
	exists                 bool
	epoch, view, committed uint64
	batches                string
}

func noteOf(t *Tail) note {
	if t == nil {
		return note{}
	}

	batches := []byte(strings.Repeat(string(unlisted), int(t.Last())))
	for _, b := range t.Batches {
		batches[b.N-1] = b.Digest[0]
	}
	return note{exists: true, epoch: t.Epoch, view: t.View, committed: t.Committed, batches: string(batches)}
}

func (n note) tail() *Tail {
	if !n.exists {
		return nil
	}
	t := tailOf(n.view, n.committed, n.batches)
	t.Epoch = n.epoch
	return t
}

// An input is the data that a host seals.
type input struct {
	disk
	lent        bool
	forgedView  bool // forgedView is set if the view lacks signatures, or the log lacks what the view has selected.
	forgedEpoch bool
}

// A ballot is a correct host's vote.
type ballot struct {
	state    outset
	own      bool
	log      note
	executed int
	altered  bool // altered is set if the prepared directory has a forged history.
}

func (b ballot) exists() bool { return b.state.epoch > 0 }

func (b ballot) vote(replica int) *Vote {
	return &Vote{
		Replica: replica, Epoch: b.state.epoch, State: b.state.id(), Changes: string(rune(b.state.interval)),
		Rollback: strconv.FormatBool(b.state.rollsBack()), // All hosts are taken to give a rollback the same time.
		Own:      b.own, Log: b.log.tail(), Executed: uint64(b.executed), Reaches: uint64(b.executed),
	}
}

// A host is a correct member.
type host struct {
	disk    disk
	config  outset // config is the state in its configuration.
	pending ballot
	waived  disk   // waived is its disk at the time of a pending vote with --accept-loss.
	holds   string // holds lists the requests that it has accepted, unless it has lost its disk since.
	forgot  bool   // forgot is set if it has lost its disk, and has not put a state in its place.

	// These are its record. The log is kept apart from the other fields, so that hosts can be compared.
	voted VoteRecord
	kept  note
}

// record reads the host's record.
func (h *host) record(flaws flaw) *VoteRecord {
	v := h.voted
	v.Log = h.kept.tail()
	if flaws&forgetsVotes != 0 {
		v.Epoch = 0
		v.State = crypto.Digest{}
	}
	if flaws&forgetsLog != 0 {
		v = VoteRecord{Epoch: v.Epoch, State: v.State}
	}
	return &v
}

// save writes the host's record.
func (h *host) save(v *VoteRecord) {
	h.voted = *v
	h.voted.Log = nil
	h.kept = noteOf(v.Log)
}

// held returns the log that the host answers for.
func (h *host) held(flaws flaw, other *Tail) *Tail {
	if flaws&ignoresOwnLog != 0 {
		return nil
	}
	var t *Tail
	if h.disk.exists {
		t = h.disk.tail(other)
	}
	return h.record(flaws).Complete(t)
}

// A world is the state of the model.
type world struct {
	hosts    [correct]host
	cast     [correct][2]ballot // cast holds the votes of both attempts, which stay valid for ever.
	answered string             // answered lists the requests whose clients may have an answer.
	ranUnder uint64             // ranUnder is the epoch of the state with which the cluster has run between the attempts.
	lostDisk bool
}

// A sealRequest holds the arguments of "recover seal".
type sealRequest struct {
	from       input
	interval   uint64
	epoch      uint64
	acceptLoss bool
	rollback   bool
}

// seal makes a host vote, and reports whether the command succeeds.
func (m *model) seal(h *host, r sealRequest) bool {
	record := h.record(m.flaws)
	copied := r.from.lent && m.detectsCopies
	log := r.from.tail(nil)
	p := proof{epoch: true}
	if copied && m.flaws&believesCopies == 0 {
		// The keys in a configuration verify only the epochs that follow from it.
		p.epoch = r.from.base == h.config && !r.from.forgedEpoch
		if p.epoch {
			p.certified = uint64(r.from.began)
			p.view = !r.from.forgedView
		}
		log = log.believed(p)
	}
	if r.from.epoch == record.Finished {
		log = record.Complete(log)
	}

	executed := len(r.from.batches)
	held := h.held(m.flaws, log)
	if r.from.lent && held != nil && len(log.LacksOwn(uint64(executed), held)) > 0 && !r.acceptLoss {
		return false
	}

	end := End{
		Epoch: r.from.epoch, Proven: p.epoch, Stable: uint64(r.from.began), Executed: uint64(executed),
		Interval: r.from.interval(), Boundary: uint64(r.from.boundary),
	}
	if m.flaws&neverSkips != 0 {
		end.Interval = 0
	}
	epoch, err := record.ChooseEpoch(end, r.interval, max(h.config.epoch, h.disk.epoch), r.epoch)
	if err != nil {
		return false
	}

	nulls := int(r.interval) - executed%int(r.interval)
	next := outset{interval: r.interval, batches: r.from.batches + strings.Repeat(string(null), nulls)}
	doubted := basis{copied: copied && m.flaws&trustsCopies == 0, voters: correct + 1, staying: correct + 1}
	enter := func(epoch uint64) {
		next.epoch = epoch
		next.floor = r.from.base.floor
		if r.rollback || doubted.doubt() != "" {
			next.floor = epoch
		}
	}
	if enter(epoch); !record.Permits(next.epoch, next.digest()) {
		enter(epoch + 1)
	}

	h.voted.Epoch = next.epoch
	h.voted.State = next.digest()
	h.pending = ballot{state: next, own: !r.from.lent, log: noteOf(log), executed: executed}
	h.pending.altered = r.from.altered && (!copied || m.flaws&keepsLentHistory != 0)
	h.waived = disk{}
	if r.acceptLoss {
		h.waived = h.disk
		h.waived.exists = true
	}
	return true
}

// A finishRequest holds the arguments of "recover finish".
type finishRequest struct {
	votes, won        []*Vote // won holds a quorum of the votes, or is nil.
	state             outset  // state is what that quorum has voted for.
	fetch, acceptLoss bool
}

// decide runs "recover finish" up to its ruling.
func (m *model) decide(h *host, self int, r finishRequest) Ruling {
	won := r.won
	c := Count{
		Voters: correct + 1, Quorum: needed + 1, Record: h.record(m.flaws), Won: won,
		Fetch: r.fetch, AcceptLoss: r.acceptLoss, Ordinary: !r.state.rollsBack() && m.flaws&losesQuietly == 0,
	}
	for _, v := range r.votes {
		if v.Replica != self || !h.pending.exists() {
			c.Votes = append(c.Votes, v)
		}
	}
	if h.pending.exists() {
		c.Mine = h.pending.vote(self)
		c.Votes = append(c.Votes, c.Mine)
	}
	if won == nil {
		return c.Decide()
	}

	unchanged := h.disk
	unchanged.exists = true
	c.Waived = c.hasState() && h.waived.exists
	if !c.Waived || h.waived != unchanged {
		c.Held = h.held(m.flaws, won[0].Log)
	}
	return c.Decide()
}

// install completes "recover finish".
func (h *host) install(s outset, keep *Tail) {
	n := len(s.batches)
	h.disk = disk{}
	if h.pending.state == s {
		h.disk = disk{exists: true, base: s, epoch: s.epoch, batches: s.batches, committed: n, began: n}
		h.disk.altered = h.pending.altered
		h.forgot = false
	}

	h.config = s
	h.pending = ballot{}
	h.waived = disk{}

	record := h.record(0)
	record.Finish(s.epoch, s.digest(), uint64(n), keep)
	h.save(record)
}

// mayEnter reports whether a state is of a later epoch than the host's data, and no earlier one than its configuration.
func (h *host) mayEnter(s outset) bool { return s.epoch > h.disk.epoch && s.epoch >= h.config.epoch }

// members returns the hosts whose configuration begins with a state.
func (w *world) members(base outset) (hosts []int) {
	for i := range w.hosts {
		if w.hosts[i].config == base {
			hosts = append(hosts, i)
		}
	}
	return hosts
}

// changeView returns the logs that some hosts can share once they have run together, or none if they have no data. The
// new view selects every answered batch, and may select any other that one of them has.
func (w *world) changeView(hosts []int) (logs []disk) {
	var view, epoch uint64
	for _, i := range hosts {
		view = max(view, w.hosts[i].disk.view+1)
		epoch = max(epoch, w.hosts[i].disk.epoch)
	}

	for _, i := range hosts {
		d := w.hosts[i].disk
		if !d.exists || d.epoch < epoch {
			continue
		}
		d.view = view

		for _, last := range []int{len(d.batches), d.committed} {
			d.batches = d.batches[:last]
			d.selected = last
			if w.keepsAnswers(hosts, d) {
				logs = append(logs, d)
			}
		}
	}
	return logs
}

// keepsAnswers reports whether d has all that some hosts have committed or answered.
func (w *world) keepsAnswers(hosts []int, d disk) bool {
	for _, i := range hosts {
		other := w.hosts[i].disk
		if !strings.HasPrefix(d.batches, other.batches[:other.committed]) {
			return false
		}
		for _, request := range w.answered {
			if strings.ContainsRune(other.batches, request) && !strings.ContainsRune(d.batches, request) {
				return false
			}
		}
	}
	return true
}

// adopt gives a host a log. The requests in it may be answered as soon as the liar can complete a quorum for them.
func (w *world) adopt(i int, d disk) {
	h := &w.hosts[i]
	d.altered = h.disk.altered
	h.disk = d
	for _, request := range d.batches[len(d.base.batches):] {
		if request == null || strings.ContainsRune(h.holds, request) {
			continue
		}
		h.holds += string(request)
	}

	for _, request := range h.holds {
		holders := 0
		for _, other := range w.hosts {
			if strings.ContainsRune(other.disk.batches[len(other.disk.base.batches):], request) {
				holders++
			}
		}
		if holders >= needed && !strings.ContainsRune(w.answered, request) {
			w.answered += string(request)
		}
	}
}
