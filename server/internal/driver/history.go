package driver

import "github.com/pbft-go/pbft/internal/protocol/message"

// Refill continues to check the history and to fill its gaps. Call it after Tick, if the disk has room.
func (x *Executor) Refill() {
	x.Engine.Refill(x.send)
	x.ready(nil)
}

// ReceiveHistory handles a peer's answer about its history, at the given tick.
func (x *Executor) ReceiveHistory(from message.ReplicaID, m message.Message, tick uint64) {
	x.Engine.ReceiveHistory(from, m, tick, x.send)
	x.ready(nil)
}
