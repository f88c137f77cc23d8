package rules

// PageLimitsSince is the first version of the rules under which every replica accepts a limit for a page of the state.
// It affects no result, and replicas accept such limits under any version.
const PageLimitsSince = 10
