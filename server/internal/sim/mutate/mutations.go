package main

// A mutation switches one rule off.
type mutation struct {
	id      string
	what    string
	patches []patch

	// scenario names the test that catches the mutation. It is empty if the simulator's random seeds do. A test of the
	// simulator must print the violations that it finds.
	scenario string

	// If the test is not one of the simulator's, pkg is its directory, and says is a part of the message with which it
	// must fail. Each further package costs the time to link its tests.
	pkg, says string
}

// A patch replaces a text that occurs once in a file, within the body of a function.
type patch struct{ file, old, new string }

const (
	prepareFile    = "server/internal/consensus/paper_prepare.go"
	commitFile     = "server/internal/consensus/paper_commit.go"
	logFile        = "server/internal/consensus/paper_log.go"
	acceptFile     = "server/internal/consensus/paper_preprepare.go"
	decideFile     = "server/internal/consensus/paper_decide.go"
	newViewFile    = "server/internal/consensus/paper_newview.go"
	viewChangeFile = "server/internal/consensus/paper_viewchange.go"
	replicaFile    = "server/internal/consensus/replica.go"
	suspectFile    = "server/internal/consensus/ext_suspicion.go"
	stableFile     = "server/internal/consensus/paper_checkpoint.go"
	restoreFile    = "server/internal/consensus/ext_restore.go"
	restartFile    = "server/internal/consensus/ext_restart.go"
	windowFile     = "server/internal/execution/clienttable/client.go"
	saveFile       = "server/internal/execution/disk_persist.go"
	timeFile       = "server/internal/consensus/paper_proposaltime.go"
	requestFile    = "server/internal/consensus/paper_request.go"
	modelFile      = "server/internal/sim/decide.go"
	grantsFile     = "server/internal/execution/clienttable/authorize.go"
	transferFile   = "server/internal/driver/state.go"
	stagedFile     = "server/internal/execution/merkle/staged.go"
	loopFile       = "server/internal/driver/loop.go"
	paceFile       = "server/internal/consensus/ext_pace.go"
	lagFile        = "server/internal/consensus/ext_pace_lag.go"
	workFile       = "server/internal/consensus/ext_pace_work.go"
	turnsFile      = "server/internal/consensus/ext_pace_turns.go"
	witnessFile    = "server/internal/consensus/ext_pace_witness.go"
	allowanceFile  = "server/internal/consensus/ext_allowance.go"
	accuseFile     = "server/internal/consensus/ext_accuse.go"
	epochFile      = "server/internal/consensus/ext_epoch.go"
	signedFile     = "internal/protocol/message/signed.go"
	durableFile    = "server/internal/consensus/ext_durable.go"
	liveFile       = "server/internal/storage/wal/live.go"
	anchorFile     = "internal/cluster/epochproof/anchor.go"
	chainFile      = "internal/cluster/epochproof/chain.go"
	followerFile   = "internal/cluster/epochproof/follower.go"
	readFile       = "server/internal/consensus/paper_read.go"
	relayFile      = "server/internal/consensus/flow_relay.go"
	flightFile     = "server/internal/consensus/flow_flight.go"
	statusFile     = "server/internal/consensus/paper_status.go"
	wakeFile       = "server/internal/consensus/ext_wake.go"
	timersFile     = "server/internal/execution/timers.go"
	bodiesFile     = "server/internal/consensus/paper_bodies.go"
	pendingFile    = "server/internal/consensus/paper_pending.go"
	lazyFile       = "server/internal/consensus/ext_lazycommit.go"
)

// mutations lists those of the protocol. The other files of this package add theirs.
var mutations = []mutation{
	{id: "m1", what: "a batch is prepared with one vote too few", patches: []patch{
		{prepareFile, "vote{gen: r.gen(), digest: s.digest}) >= r.q\n", "vote{gen: r.gen(), digest: s.digest}) >= r.q-1\n"},
	}},
	{id: "m2", what: "a batch is committed with one vote too few", patches: []patch{
		{commitFile, "countEqual(s.commits, v) >= r.q {", "countEqual(s.commits, v) >= r.q-1 {"},
	}},
	{id: "m5", what: "a repeated vote counts as another replica's", patches: []patch{
		{logFile, "	case v.gen < old.gen || *old == v:\n		return StaleVote\n", "	case *old == v:\n		for i := range votes {\n			if votes[i].gen == 0 {\n				votes[i] = v\n				return OK\n			}\n		}\n		return StaleVote\n	case v.gen < old.gen:\n		return StaleVote\n"},
	}},
	{id: "m8", what: "a second digest is accepted at one number in one view", patches: []patch{
		{acceptFile, "		if s.digest != b.Digest {\n			return Equivocation // rule 4\n		}\n		return StaleVote\n", "		if s.digest == b.Digest {\n			return StaleVote\n		}\n"},
		{acceptFile, "	assertf(!s.accepted, \"a second batch was accepted at sequence number %d in view %d\", n, r.view)\n", ""},
		{acceptFile, "	s.freshSize = len(b.Body)\n", "	r.freshBytes -= s.freshSize\n	s.prepared, s.prepareOK, s.commitOK = false, false, false\n	s.freshSize = len(b.Body)\n"},
	}},
	{id: "m9", what: "a prepare is sent before its record is durable", patches: []patch{
		{prepareFile, "r.sendVote(k, &message.Prepare{", "r.sendVote(0, &message.Prepare{"},
	}},
	{id: "m10", what: "a commit is sent before its record is durable", patches: []patch{
		{prepareFile, "	r.sendVote(k, &message.Commit{View: r.view, N: s.n, Digest: s.digest})\n", "	r.sendVote(0, &message.Commit{View: r.view, N: s.n, Digest: s.digest})\n"},
	}},
	{id: "m11", what: "a view change is sent before its record is durable", patches: []patch{
		{viewChangeFile, "Send{To: Everyone, Msg: m, After: k})", "Send{To: Everyone, Msg: m})"},
	}},
	{id: "m12", what: "a checkpoint vote is sent although the disk cannot restore its state", patches: []patch{
		{saveFile, "return (s.gathering != nil && s.gathering.full) || (s.pending != nil && s.pending.full) || s.requiredN > s.disk.state.N", "return false"},
	}},
	{id: "m12a", what: "a checkpoint vote is sent before its record is durable", patches: []patch{
		{stableFile, "Send{To: Everyone, Msg: v.own, After: k})", "Send{To: Everyone, Msg: v.own})"},
	}},
	{id: "m13", what: "the log is discarded before the certificate is durable", patches: []patch{
		{stableFile, "	r.whenDurable(k, discardLog, n)\n	r.event(Event{Kind: EvStable, N: n})\n", "	_ = k\n	r.event(Event{Kind: EvStable, N: n})\n	r.advanceWatermark(n)\n"},
	}},
	{id: "m14", what: "a replica votes after its own view change", patches: []patch{
		{replicaFile, "{ return r.status == message.Normal }", "{ return r.status == message.Normal || r.status == message.Changing }"},
		{viewChangeFile, "	r.out.LiveGen = w + 1\n", ""},
	}},
	{id: "m16", what: "a new view is installed although a higher one was asked for", patches: []patch{
		{newViewFile, "	case m.View <= r.view || m.View < r.views.asked:\n", "	case m.View <= r.view:\n"},
		{newViewFile, "a.chosen == nil || view < r.views.asked ||", "a.chosen == nil ||"},
	}},
	{id: "m17", what: "condition A1 is skipped", patches: []patch{
		{decideFile, "d.conditionA1(e) && d.conditionA2(e)", "d.conditionA2(e)"},
	}},
	{id: "m18", what: "condition A2 is skipped", patches: []patch{
		{decideFile, "d.conditionA1(e) && d.conditionA2(e)", "d.conditionA1(e)"},
	}},
	{id: "m19", what: "condition B holds with one view change too few", patches: []patch{
		{decideFile, "len(w.prepared) == 0 }) >= d.q\n", "len(w.prepared) == 0 }) >= d.q-1\n"},
	}},
	{id: "m20", what: "B ignores h, and h is the lowest certified one", patches: []patch{
		{decideFile, "w.aboveH && len(w.prepared) == 0 })", "len(w.prepared) == 0 })"},
		{decideFile, "case m.H > best.H:", "case m.H < best.H:"},
	}},
	{id: "m23", what: "a selected null batch is dropped at the top", patches: []patch{
		{decideFile, "			return choice{n: n, digest: e.Digest}, true, true\n", "			return choice{n: n, digest: e.Digest}, e.Digest != d.c.Cluster.NullDigest(d.c.Epoch, n), true\n"},
	}},
	{id: "m24", what: "null batches do not enter P and Q", patches: []patch{
		{prepareFile, "	s.p = message.PQ{N: s.n, Digest: s.digest, View: r.view}\n", "	if s.digest != r.nullDigest(s.n) {\n		s.p = message.PQ{N: s.n, Digest: s.digest, View: r.view}\n	}\n"},
		{newViewFile, "	s.addToQ(d, r.view, false)\n", "	if d != r.nullDigest(n) {\n		s.addToQ(d, r.view, false)\n	}\n"},
	}},
	{id: "m25", what: "backups do not repeat the new view's decision", patches: []patch{
		{decideFile, "err == nil && x.digest(d.c.Cluster) != want {", "false {"},
	}},
	{id: "m26", what: "a new view is accepted with one view change too few", patches: []patch{
		{newViewFile, "	case len(m.ViewChanges) < r.q || len", "	case len(m.ViewChanges) < r.q-1 || len"},
		{newViewFile, "own := r.views.held[r.c.Self].m; len(set) < r.q ||", "own := r.views.held[r.c.Self].m; len(set) < r.q-1 ||"},
		{decideFile, "w.prepared[0] == e)\n	}) >= d.q\n", "w.prepared[0] == e)\n	}) >= d.q-1\n"},
		{decideFile, "len(w.prepared) == 0 }) >= d.q\n", "len(w.prepared) == 0 }) >= d.q-1\n"},
	}},
	{id: "m28", what: "P of an older view replaces a newer one", patches: []patch{
		{restoreFile, "(s.p.N == 0 || rec.View >= s.p.View)", "(s.p.N == 0 || rec.View <= s.p.View)"},
	}},
	{id: "m29", what: "P is forgotten at a restart", patches: []patch{
		{restoreFile, "		s.p = message.PQ{N: rec.N, Digest: rec.Digest, View: rec.View}\n", ""},
	}},
	{id: "m29a", what: "Q is forgotten at a restart", patches: []patch{
		{restoreFile, "		s.addToQ(rec.Digest, rec.View, !rec.Selected)\n", ""},
	}},
	{id: "m30", what: "a fresh batch is accepted at a number that the new view decided", patches: []patch{
		{acceptFile, "	case n <= r.maxS:\n		return BelowTop // rule 3\n", ""},
		{acceptFile, "	if s.accepted {\n		if s.digest != b.Digest {", "	if s.accepted && s.body(s.digest) != nil {\n		if s.digest != b.Digest {"},
		{acceptFile, "	assertf(!s.accepted, \"a second batch was accepted at sequence number %d in view %d\", n, r.view)\n", ""},
	}},
	{id: "m34", what: "executed requests are executed again", patches: []patch{
		{windowFile, "	case c.executed(x):\n		*r = c.outcome(x, session)\n		return false\n", ""},
	}},
	{id: "m40", what: "a fetched bucket is not compared with its digest", scenario: "TestALaggingReplicaTakesNothingWrong", patches: []patch{
		{stagedFile, "; got != leaf {", "; got != leaf && i < 0 {"},
	}},
	{id: "m41", what: "a replica that lost its disk votes immediately", patches: []patch{
		{restoreFile, "		r.status = message.Starting\n		r.restart.restored = false\n", "		r.status = message.Normal\n		r.restart.restored = false\n"},
	}},
	{id: "m42", what: "a replica that lost its disk votes after two windows, in the same epoch", scenario: "TestAForgottenViewChangeIsVoid", patches: []patch{
		{stableFile, "	r.event(Event{Kind: EvStable, N: n})\n", "	r.event(Event{Kind: EvStable, N: n})\n	if r.status == message.Learner && n > 2*r.c.Window {\n		r.setStatus(message.Normal, \"a high checkpoint\")\n	}\n"},
	}},
	{id: "m42a", what: "a replica that lost its disk votes in any later epoch", scenario: "TestAReplicaThatVotedInAnEarlierEpochIsNotNew", patches: []patch{
		{epochFile, "	hasVotes := r.takesPart() || (r.status == message.Starting && r.restart.restored)\n", "	hasVotes := true\n"},
	}},
	{id: "m43", what: "signatures of other epochs and incarnations are valid", scenario: "TestAForgottenViewChangeIsVoid", patches: []patch{
		{signedFile, "	case epoch != v.Epoch:\n", "	case false:\n"},
		{signedFile, "	case incarnation != v.Members[from].Incarnation:\n", "	case false:\n"},
	}},
	{id: "m44", what: "batches are ordered above the boundary of an epoch", patches: []patch{
		{logFile, " && (r.epoch.boundary == 0 || n <= r.epoch.boundary)", ""},
	}},
	{id: "m64", what: "the certificate of an epoch's first state decides where the epoch ends", patches: []patch{
		{epochFile, "	if len(c.Votes) > 0 && c.Votes[0].Epoch == r.c.Epoch && c.Votes[0].Boundary != 0 {\n", "	if len(c.Votes) > 0 && c.Votes[0].Boundary != 0 {\n"},
		{epochFile, "	r.epoch.began = m\n", "	r.epoch.began = m\n	r.readBoundary(&m.Certificate)\n"},
	}},
	{id: "m54", what: "no replica joins f+1 accusations or view changes", scenario: "TestFPlusOneViewChangesMoveEverybody", patches: []patch{
		{viewChangeFile, "	if len(asked) > r.f {", "	if false {"},
		{accuseFile, "|| recent > r.f", "|| false && recent > r.f"},
	}},
	{id: "m56", what: "the fairness timer never expires", scenario: "TestL12InASaturatedClusterALiarIsBoundByTheDeadline", patches: []patch{
		{suspectFile, "r.oldestWatched(); ok {", "r.oldestWatched(); false && ok {"},
	}},
	{id: "m61", what: "a primary continues to propose after a restart", patches: []patch{
		{restartFile, "	if r.started != 0 && r.isPrimary() && r.c.N > 1 {", "	if false {"},
	}},
	{id: "m63", what: "a replica's own commit counts before its record is durable", patches: []patch{
		{prepareFile, "	r.whenDurable(k, countCommit, s.n)\n", "	s.commits[r.c.Self] = vote{gen: r.gen(), digest: s.digest}\n	r.whenDurable(k, countCommit, s.n)\n	defer r.tryCommitted(s, vote{gen: r.gen(), digest: s.digest})\n"},
	}},
	{id: "m67", what: "a replica with M fresh digests refuses what f+1 others prepared", scenario: "TestFilledReplicasStopNoCorrectPrimary", patches: []patch{
		{acceptFile, "case vouched || s.inQ(b.Digest):", "case vouched && s.countFresh() < protocol.M || s.inQ(b.Digest):"},
	}},
	{id: "m68", what: "a new view leaves a number free at which one replica has no room", scenario: "TestFilledReplicasStopNoCorrectPrimary", patches: []patch{
		{decideFile, "full > 0 && !d.firstVersion", "full > 0 && false"},
		{modelFile, "proposed >= weak || full,", "proposed >= weak || full && false,"},
	}},
	{id: "m69", what: "proposals of an earlier view are awaited for ever", scenario: "TestNobodyAwaitsWhatAnotherViewProposed", patches: []patch{
		{newViewFile, "	r.resetAwaited()\n", ""},
	}},
	{id: "m70", what: "a known request is not watched when a peer asks for it", scenario: "TestARequestThatAPrimaryPassedOnIsWatched", patches: []patch{
		{requestFile, "			r.watchForPeer(from, g)\n", "			r.forward(g)\n"},
	}},
	{id: "m71", what: "a proposal is refused if it is older than max_drift", scenario: "TestAFarNetworkOrdersBatches", patches: []patch{
		{timeFile, "age <= oldest", "age <= min(oldest, r.c.MaxDriftUS)"},
	}},
	{id: "m72", what: "any key may sign for a client", scenario: "TestAnImpostorsRequestsAreNotExecuted", patches: []patch{
		{grantsFile, " || c.grant.Key != key", " || c.grant.Key != key && false"},
	}},
	{id: "m72a", what: "an administrator's second approval counts", scenario: "TestARogueAdministratorChangesNothingAndHindersNobody", patches: []patch{
		{"server/internal/execution/admin_proposals.go", "if !slices.Contains(approvals, admin) {", "if true {"},
	}},
	{id: "m72b", what: "a proposal takes effect with one approval too few", scenario: "TestARogueAdministratorChangesNothingAndHindersNobody", patches: []patch{
		{"server/internal/execution/admin_proposals.go", "len(approvals) < quorum {", "len(approvals) < quorum-1 {"},
	}},
	{id: "m73", what: "the event loop sends votes before their records are durable", patches: []patch{
		{loopFile, "		if s.After > l.durable {\n", "		if false {\n"},
	}},
	{id: "m75", what: "each epoch begins with the same primary", scenario: "TestNoFaultyPrimaryIsBackWithEveryEpoch", patches: []patch{
		{epochFile, "	r.view = protocol.FirstView(m.Number(), r.c.N, len(r.members))\n", "	r.view = 0 * protocol.FirstView(m.Number(), r.c.N, len(r.members))\n"},
	}},
	{id: "m76", what: "a replica that was just added votes without a request to rejoin", patches: []patch{
		{epochFile, "	case !r.hasVote(r.c.Self):\n", "	case false:\n"},
		{epochFile, "	if now.Number == 0 {\n		return false\n", "	if now.Number == 0 {\n		return true\n"},
	}},
	{id: "m77", what: "a new view is recorded after the end of its epoch, and restored", scenario: "TestALiarCannotSpoilTheLogOfTheNextPrimary", patches: []patch{
		{epochFile, "	e.proven = m\n", "	r.beginEpoch(m)\n"},
		{durableFile, "assertf(rec.Kind == RecEpoch,", "assertf(true,"},
		{restoreFile, "	if y.isOver(m.Epoch) {\n		return nil\n	}\n", ""},
	}},
	{id: "m501", what: "a founder counts a peer that may not found", pkg: "server/internal/consensus", scenario: "TestSection5_6_AFounderDoesNotCountAPeerThatMayNotFound", says: "want starting", patches: []patch{
		{restartFile, "!r.c.Invited && !p.status.MayNotFound", "!r.c.Invited"},
	}},
	{id: "m502", what: "a replica that joined at a checkpoint passes for a founder", pkg: "server/internal/consensus", scenario: "TestSection5_6_AnInvitedReplicaThatJoinedAtACheckpointIsNoFounder", says: "under its own file", patches: []patch{
		{restoreFile, "if y.joined && !y.lost && r.h == 0 {", "if y.joined && !y.lost {"},
	}},
	{id: "m503", what: "a request that nobody watches makes a replica unready", scenario: "TestL22AFaultyReplicaCannotMakeAnIdleReplicaUnready", patches: []patch{
		{"server/internal/consensus/ext_stall.go", "r.pend.watched.Len() > 0", "r.pend.requests > 0"},
	}},
	{id: "m78", what: "a new epoch makes a replica forget who has voted", scenario: "TestAReplicaThatVotedInAnEarlierEpochIsNotNew", patches: []patch{
		{epochFile, "p.hasVoted = was.hasVoted\n", "p.hasVoted = false\n"},
	}},
	{id: "m79", what: "a restart makes a replica forget who voted in earlier epochs", scenario: "TestAReplicaThatVotedInAnEarlierEpochIsNotNew", patches: []patch{
		{restoreFile, "r.peers[i].hasVoted = y.r.peers[i].hasVoted\n", "r.peers[i].hasVoted = false\n"},
		{liveFile, "		case f.kind != consensus.RecSeen:\n", "		case f.kind != consensus.RecSeen || f.key != uint64(r.Replica):\n"},
	}},
	{id: "m80", what: "a replica that starts after the first epoch has no vote", scenario: "TestAReplicaThatStartsInALaterEpochVotes", patches: []patch{
		{restartFile, "	return first && !r.rejoin.lost", "	return false && first && !r.rejoin.lost"},
	}},
	{id: "m81", what: "requests to rejoin with the same number count as duplicates", scenario: "TestABackupCannotDeposeCorrectPrimaries", patches: []patch{
		{"internal/protocol/request/pending.go", "rejoins := g.Rejoin(); !rejoins {", "rejoins := g.Rejoin(); !rejoins || true {"},
		{pendingFile, "waits.view.Signer(), g.Signer()", "waits.view.Signature, g.Signature"},
	}},
	{id: "m82", what: "f+1 trusted keys can sign the proof of an epoch", scenario: "TestAReplicaThatMissedTwoKeysFollowsOnlyTheChain", patches: []patch{
		{anchorFile, "a.signers(m, before) >= a.Quorum &&", "a.signers(m, before) >= protocol.WeakQuorum(len(a.Voters)) &&"},
	}},
	{id: "m83", what: "f+1 senders make a replica believe any proof", scenario: "TestAReplicaThatMissedTwoKeysFollowsOnlyTheChain", patches: []patch{
		{followerFile, "f.senders(a, m) >= a.Quorum", "f.senders(a, m) >= protocol.WeakQuorum(len(a.Voters))"},
	}},
	{id: "m84", what: "a replica keeps only the latest proof", scenario: "TestAReplicaThatMissedTwoKeysFollowsOnlyTheChain", patches: []patch{
		{chainFile, "	return slices.Insert(slices.Clone(c), i, m)\n", "	return slices.Insert(slices.Clone(c), i, m)[len(c):]\n"},
	}},
	{id: "m85", what: "f and the quorum stay those of the first epoch", scenario: "TestTheNumberOfFaultyReplicasChanges", patches: []patch{
		{epochFile, "	*r = *fresh\n", "	*r = *fresh\n	r.f, r.q = old.f, old.q\n"},
	}},
	{id: "m90", what: "no backup accuses a slow primary", scenario: "TestASlowPrimaryIsReplaced", patches: []patch{
		{lagFile, "if p.lag.score >= r.lagLimit() {", "if false {"},
	}},
	{id: "m91", what: "a primary's vote counts without its proposal", scenario: "TestASlowPrimaryIsReplaced", patches: []patch{
		{lagFile, "	return r.tick - l.announcedAt\n", "	return 0\n"},
	}},
	{id: "m93", what: "the allowance is learned from the primary", scenario: "TestAPrimaryThatGetsWorseSlowlyIsReplaced", patches: []patch{
		{paceFile, "p.allowed = r.allowance() << r.leniency()", "p.allowed = r.allowance() + 3*r.ticksTo(r.primary())"},
	}},
	{id: "m94", what: "one backup can raise the allowance without limit", scenario: "TestLiarsCannotKeepASlowPrimary", patches: []patch{
		{allowanceFile, "min(reported, limit)", "min(reported, limit+unknown)"},
	}},
	{id: "m95", what: "f accusations depose a primary", scenario: "TestAPunctualPrimaryIsNotDeposed", patches: []patch{
		{accuseFile, "|| recent > r.f", "|| recent >= r.f"},
	}},
	{id: "m96", what: "a backup knows only its own distances", scenario: "TestAPrimaryAtADistantSiteIsNotDeposed", patches: []patch{
		{allowanceFile, "		return p.pace.reach\n", "		return 0\n"},
	}},
	{id: "m97", what: "a replica that rejoins may lead the next epoch", scenario: "TestALiarCannotTakeTheLeadAndKeepIt", patches: []patch{
		{accuseFile, "	return len(later) < r.f\n", "	return len(later) < 0\n"},
	}},
	{id: "m98", what: "a replica leaves its view on its own timer", scenario: "TestABackupWorksAroundADeadLinkToThePrimary", patches: []patch{
		{accuseFile, "if standing >= r.q {", "if is || standing >= r.q {"},
	}},
	{id: "m190", what: "a backup that is kept waiting brings no witnesses", scenario: "TestL12NoSteadyDelayBeatsTheBound", patches: []patch{
		{witnessFile, "if g.from >= 0 || g.broadcastAt != 0 {", "if true {"},
	}},
	{id: "m191", what: "small delays never add up", scenario: "TestL12NoSteadyDelayBeatsTheBound", patches: []patch{
		{paceFile, "if debt >= most || frozen {", "if frozen {"},
	}},
	{id: "m192", what: "useful work excuses no wait", scenario: "TestWitnessesTakeNothingFromThinLinks", patches: []patch{
		{workFile, "if useful.groups == 0 && !firedTimers {", "if true {"},
	}},
	{id: "m193", what: "repeated requests count as useful work", scenario: "TestL12RepeatedRequestsAreNoExcuse", patches: []patch{
		{"server/internal/consensus/flow_admission.go", "fresh := !skipped && r.pend.advances(c, g)", "fresh := !skipped"},
	}},
	{id: "m194", what: "one pause deposes a primary that is still talking", scenario: "TestAFaultyBackupCannotDeposeAPrimaryWhoseDiskStalls", patches: []patch{
		{paceFile, ">= pause+grace && !r.heardPrimaryWithin(pause)", ">= pause+grace"},
	}},
	{id: "m195", what: "a refused group is useful work however often it is ordered", scenario: "TestL12ARepeatedRefusedGroupIsNoExcuse", patches: []patch{
		{workFile, "return bytes > 0 && r.grace(bytes)", "return bytes < 0 && r.grace(bytes)"},
	}},
	{id: "m196", what: "no amount of repeated groups excuses a wait", scenario: "TestL9ABackupCannotDeposeThePrimaryByRepeatingRefusedGroups", patches: []patch{
		{workFile, " <= r.pace.allowed/4\n", " <= unknown\n"},
	}},
	{id: "m400", what: "saturation excuses passing a request over", scenario: "TestL12ALiarCannotHideItsVictimBehindALargeRequest", patches: []patch{
		{turnsFile, "	if l.broken {", "	if false {"},
	}},
	{id: "m401", what: "an owner in debt is owed a turn", pkg: "server/internal/consensus", scenario: "TestSection8_3_AnOwnerInDebtIsNotOwedATurn", says: "on behalf of an owner in debt", patches: []patch{
		{turnsFile, "o.turns.overdrewAt > 0 &&", "false &&"},
	}},
	{id: "m110", what: "every retry is relayed to all at once", scenario: "TestL10AnOverloadedClusterKeepsItsPace", patches: []patch{
		{relayFile, "return r.pend.relays.spent < relayBurst }", "return true }"},
		{relayFile, "return size > smallBytes && (", "return size < 0 && ("},
	}},
	{id: "m111", what: "a primary proposes more than its links can carry", scenario: "TestL10ASmallRequestOvertakesABurst", patches: []patch{
		{replicaFile, "cmp.Or(c.FirstFlight,", "cmp.Or(1<<30,"},
		{flightFile, "*r.c.Limits.MaxBatchBytes)\n", "*r.c.Limits.MaxBatchBytes)\n	r.flight.Limit = 1 << 30\n"},
	}},
	{id: "m112", what: "a proposal is sent again whenever a Status lacks it", scenario: "TestL10AnOverloadedClusterKeepsItsPace", patches: []patch{
		{statusFile, "r.tick < since+r.lossTimeout(int(to), size, last.tries) ||", "r.tick < since ||"},
	}},
	{id: "m113", what: "missing bodies are asked for at a fixed interval", scenario: "TestL11MissedBatchesAreFetchedOnce", patches: []patch{
		{bodiesFile, "	return max(rtt, transfer, min(", "	return min(r.c.RetryFirst, 1+rtt+transfer+min("},
		{bodiesFile, "case query.turn > answered.turn:", "case false:"},
		{bodiesFile, "	case f.overtaken:", "	case true:"},
		{bodiesFile, "max(window>>(2*p.silences), 1)", "max(window, message.MaxFetch)"},
	}},
	{id: "m114", what: "queries for state time out while they are queued behind others", scenario: "TestL11AMissedStateIsFetchedOnce", patches: []patch{
		{"server/internal/execution/transfer_timeouts.go", "	return (answerTicks+2*t.sources[f.to].delay)<<t.doublings + uint64(f.bytes)/rate", "	return answerTicks<<t.doublings + uint64(f.bytes)/max(rate, fastBytesPerTick)"},
		{"server/internal/execution/transfer_timeouts.go", "			if f.to == from {", "			if false {"},
	}},
	{id: "m46", what: "a read is answered from whatever state a replica has", patches: []patch{
		{readFile, "max(r.h, r.ckpt.highestVote, r.maxS, r.votedUpTo())", "0"},
	}},
	{id: "m47", what: "a read does not wait for what a new view decided, or a certificate covers", scenario: "TestNoStaleReadWhileCommitsAreLost", patches: []patch{
		{readFile, "max(r.h, r.ckpt.highestVote, r.maxS, r.votedUpTo())", "r.votedUpTo()"},
	}},
	{id: "m48", what: "a client believes f+1 equal answers to a read", patches: []patch{
		{readRepliesFile, "ok && voters.Decide(equal)", "ok && voters.Vouch(equal)"},
	}},
	{id: "m140", what: "a read is pinned to a batch that only f+1 replicas do not exceed", patches: []patch{
		{"internal/protocol/quorum/voters.go", "return numbers[v.Quorum()-1], true", "return numbers[v.WeakQuorum()-1], true"},
	}},
	{id: "m141", what: "a client believes f equal answers as of a batch", patches: []patch{
		{"internal/protocol/quorum/read.go", "floor && v.Vouch(a.from)", "floor && v.Count(a.from) >= max(v.WeakQuorum()-1, 1)"},
	}},
	{id: "m142", what: "a read as of a batch is answered from the current state", patches: []patch{
		{"server/internal/driver/read.go", "x.Engine.AnswerAt(r.At, r.Caller, r.Op)", "x.Engine.AnswerFor(r.Caller, r.Op)"},
	}},
	{id: "m49", what: "a client believes f equal replies", patches: []patch{
		{blocksFile, "confirmed := voters.Vouch(equal)", "confirmed := voters.Count(equal) >= max(voters.WeakQuorum()-1, 1)"},
	}},
	{id: "m74", what: "a replica votes for a checkpoint before a fetched state is on its disk", patches: []patch{
		{transferFile, "	x.Engine.RequireSave(c.N())\n", ""},
	}},
	{id: "m300", what: "f voters confirm a part of the history", scenario: "TestHistoryIsRefilledDespiteLiars", patches: []patch{
		{"server/internal/execution/refill_page.go", "c.votes[part] >= r.enough()", "c.votes[part] >= r.enough()-1"},
	}},
	{id: "m301", what: "an old batch need not be in the history tree", scenario: "TestHistoryIsRefilledDespiteLiars", patches: []patch{
		{"internal/history/archive/prove.go", "return ok && node == s.node()", "return ok || node == s.node()"},
	}},
	{id: "m302", what: "old results need not match their leaf", scenario: "TestHistoryIsRefilledDespiteLiars", patches: []patch{
		{"internal/history/archive/prove.go", "ok && root == link.ResultsRoot", "ok || root == link.ResultsRoot"},
	}},
	{id: "m200", what: "a timer fires early", scenario: "TestTimersFirePromptlyInAnIdleCluster", patches: []patch{
		{timersFile, "TakeTimers(timeUS, ", "TakeTimers(timeUS+1_000_000, "},
	}},
	{id: "m201", what: "a timer that has fired stays in the state", scenario: "TestTimersFirePromptlyInAnIdleCluster", patches: []patch{
		{"server/internal/execution/merkle/timers.go", "	return due\n", "	for _, t := range due {\n		_ = s.SetTimer(t.Key, timeUS+1_000_000)\n	}\n	return due\n"},
	}},
	{id: "m202", what: "the primary waits for the backups to ask about a timer", scenario: "TestTimersFirePromptlyInAnIdleCluster", patches: []patch{
		{wakeFile, "timerDue := r.wake.atUS != 0 && ", "timerDue := false && "},
	}},
	{id: "m203", what: "backups do not wait for an overdue timer", scenario: "TestAPrimaryThatIgnoresTimersIsReplaced", patches: []patch{
		{wakeFile, "timerOverdue := w.atUS != 0 && ", "timerOverdue := false && "},
	}},
	{id: "m204", what: "a timer is overdue without regard to max_drift", scenario: "TestTimersDoNotDeposeAPrimaryWhoseClockIsBehind", patches: []patch{
		{wakeFile, "r.wallUS-r.c.MaxDriftUS >= w.atUS", "r.wallUS >= w.atUS"},
	}},
	{id: "m205", what: "a backlog of timers counts against the primary", scenario: "TestABacklogOfTimersAfterAnOutageDeposesNobody", patches: []patch{
		{wakeFile, "	if fired {", "	if false {"},
	}},
	{id: "m206", what: "the timers in a fetched state never fire", scenario: "TestTimersFireAfterAStateTransfer", patches: []patch{
		{"server/internal/execution/merkle/fill.go", "			s.indexTimer(i, key)\n", ""},
	}},
	{id: "m220", what: "a batch commits early with one Prepare missing", patches: []patch{
		{commitFile, ">= len(r.members)", ">= len(r.members)-1"},
	}},
	{id: "m221", what: "a batch commits early under older rules", patches: []patch{
		{commitFile, "r.c.allowsEarlyCommit() && ", ""},
	}},
	{id: "m222", what: "a replica's own Prepare counts for an early commit before it is durable", patches: []patch{
		{prepareFile, "	r.whenDurable(k, countPrepare, s.n)\n", "	r.whenDurable(k, countPrepare, s.n)\n	s.prepares[r.c.Self] = vote{gen: r.gen(), digest: s.digest}\n"},
	}},
	{id: "m223", what: "a new view takes its candidates from P despite the early commit", scenario: "TestANewViewKeepsABatchThatWasOnlyAccepted", patches: []patch{
		{decideFile, "if d.c.allowsEarlyCommit() {", "if false {"},
		{modelFile, "if p.allowsEarlyCommit() {", "if false {"},
	}},
	{id: "m224", what: "the read floor covers only prepared batches despite the early commit", scenario: "TestAReadSeesAWriteThatWasOnlyAccepted", patches: []patch{
		{readFile, "return r.acceptedUpTo", "return r.preparedUpTo"},
	}},
	{id: "m280", what: "a barrier that is already under way serves a new read", scenario: "TestABarrierServesOnlyTheReadsThatPrecedeIt", patches: []patch{
		{"server/internal/consensus/ext_barrier.go", "return r.barriers.sent + 1", "return r.barriers.passed + 1"},
	}},
	{id: "m281", what: "a barrier lowers the floor of later reads", scenario: "TestABarrierServesOnlyTheReadsThatPrecedeIt", patches: []patch{
		{"server/internal/driver/barrier.go", "|| r.From.Barrier > b.passed {", "|| b.passed == 0 {"},
	}},
	{id: "m282", what: "a copy of an earlier barrier passes for the latest one", scenario: "TestABarrierServesOnlyTheReadsThatPrecedeIt", patches: []patch{
		{"server/internal/consensus/ext_barrier.go", "r.signBarrier(b.sent)", "r.signBarrier(1)"},
	}},
	{id: "m225", what: "turning early_commit off lowers the read floor", scenario: "TestAClassicReplicaProtectsTheEarlyCommitsOfOthers", patches: []patch{
		{readFile, "r.c.allowsEarlyCommit()", "r.commitsEarly()"},
	}},
	{id: "m226", what: "a restart lowers the read floor", scenario: "TestAReadAfterARestartSeesAWriteThatWasOnlyAccepted", patches: []patch{
		{restoreFile, "	r.acceptedUpTo = max(r.acceptedUpTo, s.n)\n", ""},
	}},
	{id: "m227", what: "a new view can be displaced while it is being recorded", scenario: "TestALiarCannotHaveTwoNewViewsRecordedForOneView", patches: []patch{
		{newViewFile, "(a.m.View >= m.View || a.chosen != nil)", "a.m.View >= m.View"},
	}},
	{id: "m228", what: "Commits are held back from an impatient peer", scenario: "TestAReplicaThatMissesPreparesGetsCommitsAtOnce", patches: []patch{
		{lazyFile, "return !p.status.Patient", "return false"},
	}},
	{id: "m229", what: "a replica never loses patience", scenario: "TestAReplicaThatMissesPreparesGetsCommitsAtOnce", patches: []patch{
		{lazyFile, " && !r.lazy.impatient", ""},
	}},
	{id: "m230", what: "a new view tries its candidates from the lowest view up", scenario: "TestAnEarlyCommitBeatsItsRivalAfterARestart", patches: []patch{
		{modelFile, "cmp.Compare(b.View, a.View)", "cmp.Compare(a.View, b.View)"},
		{decideFile, "cmp.Or(cmp.Compare(b.View, a.View), byDigest(a, b))", "cmp.Or(cmp.Compare(a.View, b.View), byDigest(a, b))"},
	}},
	{id: "m231", what: "a replica without a disk sends its Prepare before it raises the read floor", patches: []patch{
		{loopFile, "			durable = out.K\n", "			durable, l.durable = out.K, out.K\n"},
	}},
	{id: "m310", what: "an ordered read is executed like a write", scenario: "TestAnOrderedReadNeverWrites", patches: []patch{
		{"server/internal/execution/execute.go", "fresh && req.Kind == request.KindOperation:", "fresh && req.Kind <= request.KindRead:"},
	}},
	{id: "m311", what: "an ordered read writes before it is refused", scenario: "TestAnOrderedReadNeverWrites", patches: []patch{
		{"server/internal/execution/orderedread/orderedread.go", "	start := r.Size()", "	app.Apply(&reads, st, new(statemachine.Results))\n	start := r.Size()"},
	}},
	{id: "m232", what: "a durable Prepare does not raise the read floor", scenario: "TestAReadSeesAWriteThatWasOnlyAccepted", patches: []patch{
		{readFile, "if prepare.gen == r.gen() {", "if false {"},
	}},
}
