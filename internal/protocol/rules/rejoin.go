package rules

import "time"

// RejoinPause is the minimum time between two incarnations of one replica. Each incarnation costs an epoch, so a
// faulty replica must not be able to request them continuously.
const RejoinPause = 10 * time.Second

// stepBackPauses is how far the clocks must have been set back, as a multiple of the pause, before version 1
// disregards the time of the last incarnation. It amounts to two minutes. With the default max_drift, a faulty
// primary cannot shift the time of a batch by that much, so it cannot fake such a step.
const stepBackPauses = 12

// PauseIsOver reports whether a replica may have another incarnation, given the time that has
// elapsed since its last one.
//
// Version 0 measures the interval in agreed time, which stands still after the clocks are set back until they have
// caught up. Version 1 measures it by the clocks of the primaries that proposed the two requests, which the backups
// have checked against their own.
func PauseIsOver(version uint64, elapsedUS, pauseUS int64) bool {
	return elapsedUS >= pauseUS || version > 0 && elapsedUS < -stepBackPauses*pauseUS
}
