// Package contract tests that every way of sending a request gives the same, true answer.
//
// The test takes each entrance (entrances_test.go) through each situation (situations_test.go), on a cluster of real
// processes (lab_test.go). Several jobs at each entrance want the same operation executed once, and each does what its
// answers advise (job_test.go). At the end, the results that they were told must be exactly those in the log,
// reads must agree with it (reads_test.go), and so must the mirrors that have run throughout (mirrors_test.go).
// refusals_test.go checks that each entrance tells a refusal from a success.
//
// Each job that has an idempotency key finally takes it to another entrance, where the same operation must get the
// first result, and a different one must be refused. A job that is left without an outcome fails the test. A call with
// neither a key nor a number cannot be retried if its answer is lost, so it may leave one result that nobody was told.
// The entrances that take unsigned requests at a replica get a second cluster without keys.
//
// "bash .ci/run contract" runs a few situations. "make contract" runs them all, repeats them with distant replicas,
// and mixes in the latest release's replicas, clients and proxy. The script named run can select one situation, or test
// another checkout. To add an entrance, add a row to entrances_test.go, with a caller that can prepare and send a
// request.
package contract
