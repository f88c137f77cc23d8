package rules

// OrderedReadsSince is the first version of the rules in which a request can be ordered as a read.
const OrderedReadsSince = 7
