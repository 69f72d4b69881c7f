package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/hub/sites"
)

// ExportTickets returns a site's tickets for the hub that the site moves to, or nil.
func ExportTickets(ctx context.Context, rows *sites.Store, name string) ([]byte, error) {
	body, err := rows.Object(ctx, kindTickets, name)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	return body, err
}

// CheckTickets returns an error unless this hub can read what another has exported.
func CheckTickets(exported []byte) error {
	if len(exported) == 0 {
		return nil
	}
	if err := decode(exported, &tickets{}); err != nil {
		return fmt.Errorf("read the keys of the backups: %w", err)
	}
	return nil
}

// ImportTickets replaces a site's tickets by those that have passed CheckTickets.
func ImportTickets(ctx context.Context, rows *sites.Store, name string, exported []byte) error {
	if len(exported) == 0 {
		return Forget(ctx, rows, name)
	}
	return rows.ChangeObject(ctx, kindTickets, name, func([]byte) ([]byte, error) { return exported, nil })
}

// Forget deletes a site's tickets and the record of its last recovery.
func Forget(ctx context.Context, rows *sites.Store, name string) error {
	for _, kind := range []sites.Kind{kindTickets, kindEnded} {
		if err := rows.DeleteObject(ctx, kind, name); err != nil && !errors.Is(err, sites.ErrNotFound) {
			return err
		}
	}
	return nil
}
