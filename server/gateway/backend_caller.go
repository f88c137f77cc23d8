package gateway

import "context"

type readerKey struct{}

// WithCaller records the name on whose behalf a call is made, so that its queries wait in that name's queue.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, readerKey{}, name)
}

// Caller returns the name that WithCaller has recorded, or "".
func Caller(ctx context.Context) string {
	name, _ := ctx.Value(readerKey{}).(string)
	return name
}
