package rules

// EarlyCommitSince is the first version of the rules in which a replica may commit a batch as soon as all voters have
// accepted it, and in which view changes preserve such a batch.
const EarlyCommitSince = 4
