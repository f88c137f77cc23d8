// Package rules holds every version of the rules by which replicas execute administrative requests: the texts of
// their results, and the validation of settings. It is an implementation detail, not a supported API.
//
// A result is stored in the client table and hashed into the history, so its text is part of the replicated state. A
// replica that replays an old log, or runs alongside replicas of an earlier release, must accept exactly the same
// settings and refuse all others in exactly the same words. Otherwise its state would differ from the certified one,
// and it would halt.
//
// For that reason the behaviour of a released version must never change, however awkward a text or a rule may be.
// Improvements belong in a new version, to which all replicas switch at the same point in the log. For the same
// reason, this package shares no validation code with packages config and crypto, which are free to change. It also
// has its own copies of any library behaviour that could differ between releases of Go: error texts, Unicode tables
// and the syntax of IP addresses.
//
// Execution depends on this package in two main ways: [ReadChange] validates the settings of a change, and every
// result is a [Text] declared in this package. Package config uses [Read] and [ReadValues] to read settings that
// were accepted earlier.
//
// docs/encoding.md lists the texts, and the golden vectors in server/replica/testdata/results pin them.
//
// # Files
//
// Shared by all versions:
//
//	read.go          decoding settings, and choosing the version that validates them
//	settings.go      Settings, their canonical form and their digest
//	versions.go      the versions of the rules and of the application
//	rejoin.go        how often a replica may rejoin
//	text.go          formatting results
//	kinds.go         parsing numbers, sizes and names
//	host.go          parsing host names and IP addresses
//	key.go           parsing public keys
//	characters.go    string functions that do not depend on Go's version of Unicode
//	tables.go        the Unicode tables behind them
//
// Version 0:
//
//	input.go         the values to validate
//	validate.go      checking individual values
//	combinations.go  checking combinations of values
//	multiline.go     values that YAML does not read back as written
//	texts.go         the texts
//
// Version 1:
//
//	version1.go      validation
//	admins.go        the limits on administrators and their proposals
//	texts1.go        the texts
//
// Version 2, which validates settings as version 1 does, and adds timers and the retiring of client ids:
//
//	texts2.go        the texts and limits
//
// Version 3, which adds the audit trail and corrections of the agreed time:
//
//	version3.go      the texts and limits
//	owners.go        the names of organisations
package rules
