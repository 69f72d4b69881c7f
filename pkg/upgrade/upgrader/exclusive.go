package upgrader

import (
	"context"
	"fmt"

	"github.com/atollhq/atoll/pkg/upgrade"
)

// Exclusive calls do while all servers are healthy and none can begin an upgrade, or says why that is not so.
func (u *Upgrader) Exclusive(ctx context.Context, do func(context.Context) error) error {
	if err := u.reserve(ctx); err != nil {
		return err
	}
	defer u.release()
	return do(ctx)
}

// ReserveRestart admits a restart of this server by the rules of an upgrade. After nil, the process must restart.
func (u *Upgrader) ReserveRestart(ctx context.Context) error {
	if err := u.reserve(ctx); err != nil {
		return err
	}
	err := u.TakeTurn(ctx)
	if err != nil {
		u.release()
	}
	return err
}

func (u *Upgrader) reserve(ctx context.Context) error {
	now, err := u.status()
	switch {
	case err != nil:
		return err
	case !now.Healthy:
		return fmt.Errorf("%w: this node is not healthy", errLater)
	case now.State == upgrade.Trying, !u.work.TryLock():
		return fmt.Errorf("%w: this node is being upgraded", errLater)
	}
	u.setBusy(true) // before asking the peers, as in begin
	if err = u.checkPeers(ctx); err != nil {
		u.release()
	}
	return err
}

func (u *Upgrader) release() {
	u.setBusy(false)
	u.work.Unlock()
}
