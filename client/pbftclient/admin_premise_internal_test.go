package pbftclient

import (
	"context"
	"sync"
)

// AfterFirstCheck makes Apply call f between checking the premise of an update and sending its request.
func AfterFirstCheck(p *Plan, f func()) {
	read := p.premise.read
	once := sync.OnceFunc(f)
	p.premise.read = func(ctx context.Context, adm *admin) (auditedValues, error) {
		defer once()
		return read(ctx, adm)
	}
}
