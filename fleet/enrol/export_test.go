package enrol

import "time"

import "context"

// Tidy lets a test knock at the waiting room from any address.
func Tidy(ctx context.Context, s *Service, code, from string) error { return s.tidy(ctx, code, from) }

// RenewAt is when a site with this identity asks for a new certificate.
func (i Identity) RenewAt() time.Time { return i.renewAt() }
