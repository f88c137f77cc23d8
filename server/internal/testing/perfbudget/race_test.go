//go:build race && !quick

package perfbudget

// race reports whether the race detector is enabled.
const race = true
