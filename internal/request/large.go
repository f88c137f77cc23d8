package request

// LargeResult is a context key. It tells the Go client that the result of a read may take a while to arrive.
type LargeResult struct{}
