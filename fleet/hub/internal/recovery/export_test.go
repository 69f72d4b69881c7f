package recovery

import "context"

// Reconcile is one round of Run.
func (s *Service) Reconcile(ctx context.Context) error { return s.reconcile(ctx) }
