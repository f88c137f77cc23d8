package command

import (
	"cmp"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

const (
	ballotType               = "PBFT VOTE"
	tagBallot     crypto.Tag = "pbft1/ballot\x00"
	pendingSuffix            = ".json"
)

// A ballot is what a host sends to the others. It has a signature of its own, because the vote covers no addresses.
type ballot struct {
	plan  plan
	vote  string // vote is the line for "sealed" in the configuration.
	reach reach
	tail  *offline.Tail // tail is nil unless the vote is for a seal, and from a release after 0.5.

	// The remaining fields are not sent.
	next    *config.Config
	replica int
	key     crypto.PublicKey
	source  string // source names the file that the ballot came in.
	state   offline.Sealed
	pending pending // pending is set only in this host's own ballot.
}

// pending is what a host remembers between its vote and the end of the recovery.
type pending struct {
	Ballot    []byte
	Reach     []byte        // Reach is nil if release 0.4 cast the vote.
	Nodes     []config.Node // Nodes includes this host's own routes, such as tunnels.
	Committed uint64        // Committed is how far the replica had got when it voted.

	// Releases up to 0.5 do not write the remaining fields.
	Tail     []byte
	HeldTail []byte // HeldTail is the encoded tail that the replica's own log had when it voted.
	Words    string // Words repeats, for a shell, the flags with the changes.

	// Releases up to 0.7 do not write these either.
	Command      string // Command repeats, for a shell, the command that has voted, without Words.
	AcceptedLoss bool   // AcceptedLoss is set if the operator has given up what the state lacks of this host's logs.

	// Releases up to 0.11 know no rollbacks.
	KnowsRollbacks bool
	Rollback       []byte   // Rollback is nil unless the vote is for one.
	Kept           []string // Kept holds the keys that the operator has chosen to let come back.
}

// command returns the command that has voted, without the flags in Words.
func (p pending) command() string { return cmp.Or(p.Command, "recover seal") }

// pendingVote returns the vote with which this host has yet to finish, or nil if there is none.
func (r *recovery) pendingVote() *ballot {
	var voted pending
	text, _ := os.ReadFile(r.staged + pendingSuffix)
	_ = json.Unmarshal(text, &voted) // A missing or damaged file has no valid ballot.
	mine, err := readBallot(voted.Ballot, r.own)
	if err != nil || !exists(r.staged) {
		return nil
	}

	_ = mine.readReach(voted.Reach) // Without it, the reach stays unknown.
	_ = mine.readTail(voted.Tail)
	_ = mine.readRollback(voted.Rollback)
	mine.pending = voted
	return mine
}

// text returns the vote as it is sent to the other organisations.
func (p pending) text() string {
	text := pem.EncodeToMemory(&pem.Block{Type: ballotType, Bytes: p.Ballot})
	if p.Reach != nil {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: reachType, Bytes: p.Reach})...)
	}
	if p.Tail != nil {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: tailType, Bytes: p.Tail})...)
	}
	if p.Rollback != nil {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: rollbackType, Bytes: p.Rollback})...)
	}
	return string(text)
}

// readVote decodes the ballot in the first block, and whichever of its other parts follow.
func readVote(blocks []keys.Block, own *config.Config) (*ballot, error) {
	data, err := blocks[0].Bytes()
	if err != nil {
		return nil, err
	}
	b, err := readBallot(data, own)
	if err != nil {
		return nil, err
	}

	parts := []struct {
		blockType string
		read      func([]byte) error
	}{
		{blockType: reachType, read: b.readReach},
		{blockType: tailType, read: b.readTail},
		{blockType: rollbackType, read: b.readRollback},
	}
	rest := blocks[1:]
	for _, part := range parts {
		if len(rest) == 0 || rest[0].Type != part.blockType {
			if part.blockType == reachType { // The signatures of the other parts cover it.
				break
			}
			continue
		}

		if data, err = rest[0].Bytes(); err != nil {
			return nil, err
		}
		if err := part.read(data); err != nil {
			return nil, err
		}
		rest = rest[1:]
	}
	return b, nil
}

// isFromMemberOf reports whether c has the key that signed the ballot, at the same index.
func (b *ballot) isFromMemberOf(c *config.Config) bool {
	i := b.replica
	return i < len(c.Nodes) && !c.Nodes[i].Removed && c.Nodes[i].Key == b.next.Nodes[i].Key
}

// readBallot decodes a ballot, and verifies it with the keys in its own plan. The caller must judge that plan.
func readBallot(data []byte, own *config.Config) (_ *ballot, err error) {
	in := crypto.NewReader(data)
	signature := in.Bytes()
	signed := data[len(data)-in.Len():]
	b := &ballot{
		plan: plan{
			Cluster:  crypto.ClusterID(in.Digest()),
			Of:       crypto.ClusterID(in.Digest()),
			Epoch:    in.U64(),
			Settings: string(in.Bytes()),
		},
		vote: string(in.Bytes()),
	}
	if err := in.Done(); err != nil {
		return nil, err
	}
	if b.next, err = b.plan.apply(own); err != nil {
		return nil, err
	}
	if b.replica, b.state, err = offline.CheckVote(b.next, b.vote); err != nil {
		return nil, err
	}
	if strings.ContainsAny(b.vote, "\r\n") { // Base64 ignores them, but they would end up in the configuration.
		return nil, errors.New("it contains a line break")
	}
	b.key = crypto.DevelopmentSigner(b.plan.Cluster, b.replica).Public()
	if b.next.Keyed() {
		if b.key, err = crypto.ParsePublicKey(b.next.Nodes[b.replica].Key); err != nil {
			return nil, err
		}
	}
	return b, crypto.Verify(b.key, b.plan.Cluster, tagBallot, signed, signature)
}

// sign returns the encoded ballot for the plan and a vote.
func (p plan) sign(signer crypto.Signer, vote string) []byte {
	b := crypto.AppendU64(slices.Concat(p.Cluster[:], p.Of[:]), p.Epoch)
	b = crypto.AppendString(crypto.AppendString(b, p.Settings), vote)
	signature := signer.Sign(p.Cluster, tagBallot, b)
	return append(crypto.AppendBytes(nil, signature[:]), b...)
}

// vote signs the plan and the reach in b and the state s, prints the vote, and puts it into s.Vote. chain holds the old
// cluster's proofs. The other organisations have to run the first command, or the second if they have lost their data.
func (r *recovery) vote(b *ballot, s *offline.Sealed, chain epochproof.Chain, commands ...string) error {
	p := b.plan
	next := b.next
	signer := crypto.DevelopmentSigner(p.Cluster, r.Index)
	if next.Keyed() {
		files, unreadable := keyOwners(next, r.keyFiles())
		key, err := keys.ReadKey(files[r.Index])
		if err != nil {
			return cmp.Or(unreadable, err)
		}
		signer = crypto.NewSigner(key)
	}
	if known, err := membership.FromData(r.own, r.own, chain); err == nil {
		for i, n := range next.Nodes {
			// If there are two routes, the first is this host's own, such as a tunnel. Keep it unless the replica moves.
			if routes := known.Routes(i); len(routes) > 1 && routes[1].Addr == n.Addr() && !slices.Contains(r.moved, i) {
				next.Nodes[i] = r.own.Nodes[i]
				next.Nodes[i].Key = n.Key
			}
		}
	}
	r.compareWithFile(next, s)
	if p.rollsBack() {
		r.reportRollback(r.stderr, offline.OutcomeOf(s), r.config)
		r.warnAll(checkBars(p, next))
	}

	b.vote = s.Vote
	voted := pending{
		Ballot:       p.sign(signer, s.Vote),
		Reach:        b.reach.sign(signer, p.Cluster, s.Vote),
		Nodes:        next.Nodes,
		Committed:    r.held.Committed,
		Words:        r.words,
		Command:      r.command,
		AcceptedLoss: b.pending.AcceptedLoss,

		KnowsRollbacks: true,
		Kept:           r.chosenKeys(next),
	}
	if p.rollsBack() {
		voted.Rollback = b.signRollback(signer)
	}
	if b.tail != nil {
		voted.Tail = b.signTail(signer)
		voted.HeldTail = r.encodeHeldTail()
	}

	if err := r.record.add(p.Epoch, s.State); err != nil {
		return err
	}
	if r.places.trial {
		r.names.Notef(r.stderr, "the configuration, the key and the data are all in memory, so this host will forget its "+
			"vote in a reboot; that is safe only in a trial")
	}

	text, _ := json.Marshal(voted) // These types can always be encoded.
	if err := file.WriteFileAtomic(r.staged+pendingSuffix, text); err != nil {
		return err
	}

	r.adviseVoteForKeys(s, p)
	fmt.Fprintf(r.stderr, "the new state is in %s, and \"recover finish\" will move it to %s\n", r.staged, r.live)
	fmt.Fprintf(r.stderr, `replica %d votes to begin epoch %d at batch %d with state %s

If you agree with all of the above, send the vote on standard output to every other organisation.
`, r.Index, p.Epoch, s.N, s.State.Hex())
	r.adviseOthers(b, commands)

	s.Vote = voted.text()
	_, err := io.WriteString(r.stdout, s.Vote)
	return err
}

// adviseOthers prints the commands with which the recovery goes on.
func (r *recovery) adviseOthers(b *ballot, commands []string) {
	words := r.words
	if r.raised {
		words = fmt.Sprintf(" --epoch %d%s", b.plan.Epoch, words)
	}
	say := func(who, command, rollback string) {
		fmt.Fprintf(r.stderr, "%-35s %s %s%s%s >NAME.vote\n", who, r.names.Self, command, words, rollback)
	}

	rollback := b.plan.flags()
	if drawn, ok := timeInID(b.plan.Cluster); ok && b.plan.restores() && drawn.Equal(b.plan.time()) {
		rollback = repeatFlag("bar-key", b.plan.barred())
	}

	const others = "Those that have not voted yet run:"
	switch {
	case len(commands) == 1:
		say(others, commands[0], rollback)
	case b.reach.origin == copiedData:
		say(others, commands[1], rollback)
		say("Those that have their data run:", commands[0], rollback)
	default:
		say(others, commands[0], rollback)

		// A vote for a copy is always for a rollback, and such votes match only if they have the same time.
		rollback = cmp.Or(rollback, newRollbackPlan(present(), nil).flags())
		say("Those that lost their data run:", commands[1], rollback)
	}
	fmt.Fprintf(r.stderr, "Once you have their votes, run:     %s recover finish%s *.vote\n", r.names.Self, r.here)

	if b.tail != nil {
		fmt.Fprintln(r.stderr, `COPY is a copy of a survivor's data directory. If their states differ, "finish" says whose.`)
	}
	if len(commands) > 1 && !b.plan.rollsBack() {
		fmt.Fprintf(r.stderr, "If fewer than %d replicas have their data, the survivors must vote with%s too.\n",
			protocol.Quorum(r.voters()), rollback)
	}
}

// compareWithFile adds to the report s how next differs from this host's file. Borrowed data could hide a change
// otherwise, by claiming that the cluster had already made it.
func (r *recovery) compareWithFile(next *config.Config, s *offline.Sealed) {
	for _, line := range difference(r.own, next) {
		switch {
		case slices.Contains(linesOf(s.Settings+s.Warnings), strings.TrimSpace(line)):
			continue
		case strings.HasPrefix(line, "warning: "):
			s.Warnings += line + "\n"
		default:
			line = "compared with " + r.config + ": " + line
			s.Settings += line + "\n"
		}
		fmt.Fprintln(r.stderr, line)
	}
	if err := next.CheckAddresses(false); err != nil && r.own.CheckAddresses(false) == nil {
		r.warnAll([]string{"the replicas will refuse to start: " + err.Error()})
	}
	admin := keys.AdminFile(filepath.Dir(r.config))
	if _, err := findKey(admin, "administrator", next.Admins); err != nil {
		r.warnAll([]string{"the key in " + admin + " is unreadable, or will not be that of an administrator"})
	}
}

// difference is like founding.Difference, but ignores the epoch.
func difference(from, to *config.Config) []string {
	c := *from
	c.Epoch = to.Epoch
	return founding.Difference(&c, to)
}
