package gateway

import (
	"context"
	"slices"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxReservingIDs is the number of client ids per name whose reservations are remembered. A further id displaces an
// arbitrary one of the same name, whose jobs may then collide. All clients without keys count as one name.
const maxReservingIDs = 256

// reservations gives different numbers to the jobs that share a client id. The replicas need not talk to each other for
// that, because each of n voters hands out only every nth number. It is safe for concurrent use.
type reservations struct {
	mu     sync.Mutex
	byName map[string]map[string]reserved
}

// reserved is the range of a client id's numbers that may have been handed out, but are not known to be used.
type reserved struct{ from, to uint64 }

// A reservation asks for a number.
type reservation struct {
	name, client string
	next         uint64 // next is the id's next number according to the state, or 0 if the id is new.
	first        uint64 // first is where a new id begins.
	reach        uint64 // reach is how far the number may be ahead of the used ones.
	seat, voters uint64 // seat is this replica's position among the voters.
}

// take returns a number that it has not returned before, or false if none is within reach.
func (r *reservations) take(q reservation) (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	ids := r.roomFor(q.name, q.client)
	held, known := ids[q.client]
	if q.next > 0 {
		held.from = q.next
	} else if !known {
		held.from = q.first
	}

	number := max(held.from, held.to, 1) // Clients take 0 to mean that nothing was reserved.
	for number%q.voters != q.seat {
		number++
	}
	if number-held.from >= q.reach || number >= request.MaxNumber {
		return 0, false
	}

	held.to = number + 1
	ids[q.client] = held
	return number, true
}

// roomFor returns the table of a name, with room for the given client id.
func (r *reservations) roomFor(name, client string) map[string]reserved {
	if r.byName == nil {
		r.byName = map[string]map[string]reserved{}
	}
	if r.byName[name] == nil {
		r.byName[name] = map[string]reserved{}
	}

	ids := r.byName[name]
	if _, known := ids[client]; !known && len(ids) == maxReservingIDs {
		for other := range ids {
			delete(ids, other)
			break
		}
	}
	return ids
}

// reserveNumber adds a reserved number to the response of GetClientInfo, if the caller has asked for one.
func (s *Server) reserveNumber(ctx context.Context, client string, next uint64) {
	asked := metadata.ValueFromIncomingContext(ctx, request.ReserveHeader)
	voters := *s.members.Load()
	seat := slices.Index(voters, s.index)
	if len(asked) != 1 || seat < 0 {
		return
	}

	purpose := request.Purpose(asked[0])
	q := reservation{
		client: client,
		next:   next,
		first:  request.FirstNumber(purpose, s.auth != nil),
		reach:  uint64(s.config().ClientWindow) / 2, // A longer step could close the numbers that are in flight.
		seat:   uint64(seat),
		voters: uint64(len(voters)),
	}
	if purpose == request.ToStore { // Any number of stored requests can be executed, if they are sent in order.
		q.reach = api.MaxLeap
	}

	// An auditor may see the numbers of other clients, but must not move them.
	if s.auth != nil {
		if _, err := s.auth.Speaks(callerOf(ctx), client); err != nil {
			return
		}
		q.name = request.NameOf(client)
	}

	if number, ok := s.reservations.take(q); ok {
		trailer := metadata.Pairs(request.ReservedTrailer, strconv.FormatUint(number, 10))
		_ = grpc.SetTrailer(ctx, trailer) // Without it, the caller picks a number at random.
	}
}
