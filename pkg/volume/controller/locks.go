package controller

import (
	"context"
	"fmt"
	"sync"

	"github.com/atollhq/atoll/internal/loop"
)

// locks lets one operation at a time work on each volume of this node. The zero value is ready.
type locks struct {
	mu   sync.Mutex
	held map[string]chan struct{} // closed on release
}

// try returns a nil unlock if the lock is taken, and then a channel that closes on its release.
func (l *locks) try(id string) (unlock func(), released <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if released, taken := l.held[id]; taken {
		return nil, released
	}
	if l.held == nil {
		l.held = map[string]chan struct{}{}
	}
	l.held[id] = make(chan struct{})
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		close(l.held[id])
		delete(l.held, id)
	}, nil
}

func (l *locks) lock(ctx context.Context, id string) (unlock func(), err error) {
	for {
		unlock, released := l.try(id)
		if unlock != nil {
			return unlock, nil
		}
		if !loop.Wait(ctx, released) {
			return nil, fmt.Errorf("wait for another operation on volume %s: %w", id, ctx.Err())
		}
	}
}
