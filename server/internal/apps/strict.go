package apps

import (
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// Strict returns the application to pass to package orderedread in place of sm.
//
// The applications log and kv cannot have the method of statemachine.StrictReader themselves. Whatever embeds them
// would inherit it, and have the reads refused that it has added to Apply. For a similar reason, a store lets
// its keys expire only once Strict has seen that nothing embeds it.
func Strict(sm statemachine.StateMachine) statemachine.StateMachine {
	switch sm := sm.(type) {
	case log.Log:
		return strictLog{sm}
	case *kv.KV:
		kvstate.AllowExpiry(sm, timerIndexBytes)
		return strictKV{StateMachine: sm, Reader: sm}
	case *kv.WithPast:
		kvstate.AllowExpiry(sm, timerIndexBytes)
		return strictKV{StateMachine: sm, Reader: sm}
	}
	return sm
}

// timerIndexBytes implements kvstate.IndexMeter. Only the state in an application's own test has no host.
func timerIndexBytes(st statemachine.View, space int) int {
	hosted, ok := st.(deployment.Hosted)
	switch {
	case !ok:
		return 0
	case space == kvstate.WholeState:
		return hosted.Host().TimerIndexBytes()
	}
	return hosted.Host().SpaceIndexBytes(space)
}

type strictLog struct{ log.Log }

func (strictLog) StrictReadsSince() uint64 { return 0 }

type strictKV struct {
	statemachine.StateMachine
	statemachine.Reader
}

func (strictKV) StrictReadsSince() uint64 { return 0 }

// MayBeSmall implements orderedread.Measurer.
func (strictKV) MayBeSmall(op []byte, st statemachine.View) bool { return kvstate.MayBeSmall(op, st) }
