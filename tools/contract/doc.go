// Package contract tests that every way of sending a request gives the same, true answer.
//
// The test takes each entrance (entrances_test.go) through each situation (situations_test.go), on a cluster of real
// processes (lab_test.go). Several jobs at each entrance want the same operation executed once, and each does what its
// answers advise (job_test.go). At the end, the results that they were told must be exactly those in the log,
// reads must agree with it (reads_test.go), and so must the mirrors that have run throughout (mirrors_test.go).
// refusals_test.go checks that each entrance tells a refusal from a success.
//
// Run it with "bash .ci/run contract". See docs/internals/testing.md.
package contract
