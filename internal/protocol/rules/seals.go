package rules

// SealsSince is the first version of the rules in which the state lists the cluster's seals, and in which a replica
// keeps a fingerprint of each batch's events.
const SealsSince = 8
