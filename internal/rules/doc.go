// Package rules holds every version of the rules by which replicas execute administrative
// requests: the texts of their results, and the validation of settings.
//
// A result is stored in the client table and hashed into the history, so its text is part of
// the replicated state. A replica that replays an old log, or runs beside replicas of an
// earlier release, must accept the same settings and refuse the others in the same words.
// Otherwise its state differs from the certified one, and it halts.
//
// For that reason no released version may change its behavior, however awkward a text or
// a rule may be. Better ones belong in a new version, to which all replicas switch at the
// same point of the log. For the same reason the package shares no validation with packages
// config and crypto, which are free to change, and it has its own copies of the library
// behavior that could differ between releases of Go: error texts, Unicode tables and the
// syntax of IP addresses.
//
// Execution enters the package in two places. [ReadChange] decides on the settings of a
// change, and every result is a [Text] from texts.go or texts1.go. Package config reads
// settings that were accepted earlier with [Read] and [ReadValues].
//
// docs/encoding.md lists the texts, and server/replica/testdata/results pins them.
package rules
