// Package cputime shares a replica's time among its callers, by one rule (docs/internals/flow-control.md):
//
//  1. Callers take turns, and the waiting caller that has used the least time goes next ([Rota]).
//  2. Each turn is paid for from a budget, which refills at a fixed share of the time ([Budget]).
//  3. Work whose budget is overdrawn rests until the debt is paid, or, for most work, until nobody else wants the time
//     ([Activity]).
//
// Taking turns would not be enough, because a turn cannot be interrupted: a client that sends one request at a time
// would find the replica busy with somebody else's expensive work every time.
//
// A [Scheduler] applies the rule to goroutines, and server/internal/driver applies it to the executor's queries. The
// primary decides whose requests to propose with a [Pacer] and a [Gauge] instead, because the backups must be able to
// verify its reasons for a delay.
//
// All types but Scheduler are deterministic, read no clock, and are not safe for concurrent use. Their times are in
// microseconds.
package cputime
