package sim

// leastThroughput is the percentage of its original throughput that a cluster must regain after its primary
// has become slow.
const leastThroughput = 70

// classicPercent is the percentage of its throughput that a cluster keeps when a write takes five delays instead of
// four. Any replica that is slow or silent causes that, so the bounds on throughput are relative to this rate.
const classicPercent = 80

// startRace schedules the slowness of a race, and the checks of L8 and L9.
func (w *world) startRace() {
	p := w.plan
	race := &w.plan.Race
	if race.Kind == NoRace {
		return
	}
	w.cover.add("race: " + race.Kind.String())
	for i, lag := range race.Lags {
		w.net.lag[i] += lag
	}
	w.at(race.From, w.beginSlowness)

	span := race.From * 3 / 4
	var healthy, regained int
	w.countAnswers(race.From-span, race.From, &healthy)
	w.countAnswers(p.End-span, p.End, &regained)
	w.at(p.End, func() {
		for _, c := range w.clients {
			c.remaining = 0
		}
		w.judgeRace(healthy, regained)
	})
}

// countAnswers sets count to the number of requests that are answered between two times.
func (w *world) countAnswers(from, until int64, count *int) {
	add := func(sign int) {
		for _, c := range w.clients {
			*count += sign * c.answered
		}
	}
	w.at(from, func() { add(-1) })
	w.at(until, func() { add(+1) })
}

// judgeRace checks that a slow primary was replaced and the throughput recovered (L8), and that no other
// primary was replaced (L9).
func (w *world) judgeRace(healthy, regained int) {
	kind := w.plan.Race.Kind
	wanted := uint64(0)
	if kind.slowPrimary() {
		wanted = 1
	}
	if w.plan.allowsEarlyCommit() {
		healthy = healthy * classicPercent / 100
	}
	view := w.live.highestView()
	w.trace.line(w, "race: %d answers before, %d at the end, view %d", healthy, regained, view)
	switch {
	case view > wanted:
		w.check.fail("L9", "a correct primary was deposed in a race with %s; the view is now %d", kind, view)
	case view < wanted || (kind.slowPrimary() && 100*regained < leastThroughput*healthy):
		w.check.fail("L8", "a race with %s gave %d answers before it began, but only %d in an equal period at its end, in "+
			"view %d",
			kind, healthy, regained, view)
	}
}

// raceDelay returns the delay that the slow replica of a race currently adds, in microseconds.
func (w *world) raceDelay() int64 {
	race := &w.plan.Race
	switch since := w.now - race.From; {
	case since < 0 || w.now >= w.plan.End:
		return 0
	case since < race.Ramp:
		return race.Amount * since / race.Ramp
	}
	return race.Amount
}

// beginSlowness starts the slowdown of a race, unless it is of a kind that a liar causes.
func (w *world) beginSlowness() {
	race := &w.plan.Race
	all := Fault{Kind: Slow, Amount: race.Amount}
	for i := range w.plan.N {
		all.Nodes = append(all.Nodes, i)
	}
	switch race.Kind {
	case LatePackets:
		w.followRaceDelay(0)
	case SlowBackup:
		w.followRaceDelay(2)
	case Stutter:
		w.stutter()
	case SlowDisks:
		all.Kind = SlowDisk
		fallthrough
	case SlowHosts:
		w.beginFault(&all)
		w.at(w.plan.End, func() { w.changeFault(&all, -1) })
	}
}

// followRaceDelay keeps a replica's network lag in step with raceDelay.
func (w *world) followRaceDelay(replica int) {
	w.net.lag[replica] = w.plan.Race.Lags[replica] + w.raceDelay()
	if w.now < w.plan.End {
		w.after(5*tick, func() { w.followRaceDelay(replica) })
	}
}

// stutter repeatedly suspends the first primary, and lets it run for a tenth of a second in between.
func (w *world) stutter() {
	if w.now >= w.plan.End {
		return
	}
	stop := &Fault{Kind: Pause, Nodes: []int{0}}
	w.beginFault(stop)
	w.after(w.plan.Race.Amount, func() {
		w.changeFault(stop, -1)
		w.after(10*tick, w.stutter)
	})
}
