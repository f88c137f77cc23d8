// Package perfbudget contains only tests. They count what a request costs: allocations,
// bytes and, where the processor's counters are readable, user-space instructions.
// Unlike times, counts do not depend on the load of the machine. So a change that makes
// the normal case more expensive fails
//
//	go test ./server/perfbudget
//
// The budgets are in budget_test.go. A figure above its budget and tolerance fails, and
// so does one below half of its budget, except for instructions, whose budgets are
// upper bounds. If a change makes the normal case more expensive on purpose, raise the
// budget in the same commit and give the reason there.
//
// The paths are measured separately and without I/O: a group in the gateway, a proposal
// at a backup, ordering in the cores of four replicas, execution, and the reply at both
// ends. The transport's frames need a network and are not included.
//
// TestALargeState counts the bytes of state transfers, and the most work that a single call
// of the execution engine does during one. Those budgets are in calls_test.go.
package perfbudget
