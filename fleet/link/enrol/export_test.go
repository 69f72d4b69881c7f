package enrol

import "time"

import "context"

// Tidy lets a test knock at the waiting room from any address.
func Tidy(ctx context.Context, s *Service, code, from string) error { return s.tidy(ctx, code, from) }

// RenewAt is when a site with this identity asks for a new certificate.
func (i Identity) RenewAt() time.Time { return i.renewAt() }

// Step runs the keeper and the rekeyer once, without their backoff.
func (r *Rekeyer) Step(ctx context.Context) error {
	r.Keeper.step(ctx)
	if r.busy {
		r.next = time.Time{}
	}
	return r.reconcile(ctx)
}
