// Package rules holds every version of the rules by which replicas execute requests: what each version adds, the
// texts of the administrative results, and the validation of settings.
//
// A result is stored in the client table and hashed into the history, so its text is part of the replicated state. A
// replica that replays an old log, or runs alongside replicas of an earlier release, must accept exactly the same
// settings and refuse all others in exactly the same words. Otherwise its state would differ from the certified one,
// and it would halt.
//
// For that reason the behaviour of a released version must never change, however awkward a text or a rule may be.
// Improvements belong in a new version, to which all replicas switch at the same point in the log. For the same
// reason, this package shares no validation code with packages config and crypto, which are free to change. Nor
// does it rely on library behaviour that could differ between releases of Go.
//
// Later versions only add to version 1, so the code here is what a cluster under the newest rules runs. Two frozen
// packages hold what a reader can skip: v0 validates settings under version 0, and unicode15 pins the Unicode tables.
//
// Execution depends on this package in two main ways: [ReadChange] validates the settings of a change, and every
// result is a [Text] declared in this package. Package config uses [Read] and [ReadValues] to read settings that
// were accepted earlier.
//
// The file testdata/texts.txt and the golden vectors in server/replica/testdata/results pin the texts.
//
// # Adding a version
//
// Any change to what execution computes needs a new version, unless the newest has not been released yet. Begin it in a
// commit of its own:
//
//  1. Raise [Latest]. New clusters, the simulator and package replicatest follow it by themselves.
//  2. Add a file like version9.go with a constant for each feature, and list it below. Code compares the version in
//     force with such a constant, and keeps the old behaviour below it, byte for byte.
//  3. Set rules_version in pbft.yaml and examples/keyless.yaml.
//  4. Add a row to the table of releases in docs/upgrade.md, and renew the examples on that page.
//  5. Describe the version in docs/internals/encoding.md, and its effects on users in CHANGELOG.md.
//  6. Run "go test ./internal/cluster/config ./docs".
//
// Test each feature under both versions, and across the raise. If the raise can make a state too full, warn of that in
// the plan, as client/pbftclient/admin_charges.go does.
//
// # Files
//
// Settings:
//
//	read.go      decoding settings, and choosing the version that validates them
//	settings.go  Settings, their limits, their canonical form and their digest
//	validate.go  validation
//	kinds.go     the kinds of values: numbers, sizes and names
//	versions.go  the versions of the rules and of the application
//	version0.go  the link to package v0
//
// Results and limits:
//
//	text.go      formatting results
//	texts.go     the results of grants, changes and proposals
//	admins.go    the limits on administrators and their proposals
//	rejoin.go    how often a replica may rejoin
//	retiring.go  retiring client ids (since version 2)
//	version3.go  the audit trail, and corrections of the agreed time (since version 3, like the following)
//	owners.go    the names of organisations
//	leaving.go   replicas that wait for their removal
//	rights.go    the narrow rights
//	spaces.go    spaces
//	version4.go  early commits (since version 4, like the following)
//	grants.go    stricter rules for grants
//	programs.go  programs that the administrators deploy (since version 5)
//	version6.go  the JSON form of the application kv (since version 6)
//	version7.go  reads that are ordered as reads (since version 7)
//	keys.go      the settings for idempotency keys (since version 7)
//	version8.go  a retention of idempotency keys for each name (since version 8)
//	version9.go  limits that keep neighbours apart, and counters that expire (since version 9)
//	version10.go organisations that own their clients and spaces, floors, and the authors of changes (since version 10)
//	endings.go   the endings of names such as erp@north (since version 10, like the following)
//	own_clients.go the clients that an organisation manages itself
//	own_spaces.go the spaces of the organisations
//	version10_entries.go limits for pages of the state, which every replica then accepts
//	rollback.go  the record of rollbacks, and the floor (under every version)
package rules
