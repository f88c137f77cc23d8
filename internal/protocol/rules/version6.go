package rules

// KVJSONSince is the first version of the rules in which the application kv understands operations in JSON.
const KVJSONSince = 6
