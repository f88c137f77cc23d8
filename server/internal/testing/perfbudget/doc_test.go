//go:build !quick

// Package perfbudget contains only tests. The tests count what a request costs in allocations and in bytes. Unlike
// timings, these counts do not depend on the load on the machine, so a change that makes the normal case more expensive
// reliably fails this command:
//
//	go test ./server/internal/testing/perfbudget
//
// The budgets are in budget_test.go. A figure fails if it exceeds its budget by more than the tolerance. It also fails
// if it is below half of its budget. If a change deliberately makes the normal case more expensive, raise the budget in
// the same commit and explain why in the commit message.
//
// Five paths are measured separately and without I/O: admitting a group in the gateway, parsing a proposal at a backup,
// ordering in the cores of four replicas, execution, and encoding and parsing the reply. The transport's frames need a
// network and are not included.
//
// TestALargeState counts the bytes that state transfers send, and the most work that any single call to the execution
// engine does during a transfer. The budgets for those calls are in calls_test.go.
package perfbudget
