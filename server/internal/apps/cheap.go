package apps

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// Cheap returns a function that recognises the operations of a built-in application whose cost, on average, follows
// their own size. It returns nil for all other applications.
func Cheap(sm statemachine.StateMachine) func(operation []byte) bool {
	switch sm.(type) {
	case log.Log:
		return func([]byte) bool { return true }
	case *kv.KV, *kv.WithPast:
		return kvop.IsPlainPut
	case *etcd.App:
		return func(b []byte) bool {
			var o op.Op
			isPut := op.KindOf(b)&^op.ExtendedBit == op.KindRequest && len(b) > 2 && op.RequestKind(b[2]) == op.Put
			return isPut && o.Decode(b) == op.OK && !o.Request.PrevKV && !o.Request.IgnoreValue
		}
	}
	return nil
}

// Overtakes returns a function that recognises etcd's keep-alives and simple writes, or nil for all other applications.
// The calls that a proxy has in progress are independent, so they may be ordered in any way.
//
// Simple writes are included for the sake of leases: a proxy signs concurrent calls as one group, which passes only as
// a whole, so a keep-alive would otherwise wait whenever it was sent together with a put.
func Overtakes(sm statemachine.StateMachine) func(operation []byte) bool {
	if _, ok := sm.(*etcd.App); !ok {
		return nil
	}
	return func(b []byte) bool { return op.KindOf(b) == op.KindKeepAlive || op.IsSimpleWrite(b) }
}
