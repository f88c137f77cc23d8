package replica

import (
	"sync"
	"time"
)

// A page costs about as much to send with one entry as with a hundred. If a thousand followers each got a page for
// every batch, no time would be left for writes. Many followers therefore get fewer and fuller pages.

const (
	// fewFollowers is the number of followers up to which each gets every batch at once.
	fewFollowers = 16
	// pausePerFollower limits a larger audience to about 2,000 pages per second.
	pausePerFollower = 500 * time.Microsecond
	// maxFollowerPause keeps the delay well below the time for which clients wait for a replica's page.
	maxFollowerPause = 2048 * pausePerFollower
)

// An audience counts a replica's followers. The zero value is ready for use, and it is safe for concurrent use.
type audience struct {
	mu     sync.Mutex
	total  int
	byName map[string]int
}

// add changes the number of a name's followers.
func (a *audience) add(name string, delta int) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.byName == nil {
		a.byName = map[string]int{}
	}
	a.total += delta
	a.byName[name] += delta
	if a.byName[name] == 0 {
		delete(a.byName, name)
	}
}

// nextTurn returns when a follower of the given name may have another page, if its last one was read at the given time.
func (a *audience) nextTurn(name string, read time.Time) time.Time {
	// A name is treated as if no other had more followers, so that one party's crowd does not delay another's few.
	a.mu.Lock()
	followers := min(a.total, a.byName[name]*len(a.byName))
	a.mu.Unlock()
	if followers <= fewFollowers {
		return read
	}

	// Turns fall on multiples of the interval, and each interval is a multiple of the shorter ones. Followers therefore
	// wake together and share a page, and the replicas send their copies at about the same time.
	interval := pausePerFollower
	for interval < min(time.Duration(followers)*pausePerFollower, maxFollowerPause) {
		interval *= 2
	}
	return read.Add(interval - time.Duration(read.UnixNano())%interval)
}
