package backends

// An Auditor is a backend that serves the audit trail.
type Auditor interface{}
