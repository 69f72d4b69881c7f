package recovery

import "context"

// Reconcile is one round of Run.
func (s *Service) Reconcile(ctx context.Context) error { return s.reconcile(ctx) }

// AuditBackups is one round of the audit that Run starts.
func (s *Service) AuditBackups(ctx context.Context) error { return s.auditBackups(ctx) }
