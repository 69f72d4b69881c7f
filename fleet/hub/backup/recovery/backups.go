package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// serveDeleteBackups deletes all that the hub has of the backups of a deleted site. The request can be repeated.
func (s *Service) serveDeleteBackups(gate Gate, r *http.Request, who user.Info) error {
	name := r.PathValue("site")
	if !wire.ValidName(name) {
		return route.Fail(http.StatusBadRequest, fmt.Errorf("%q is not the name of a site", name))
	}
	err := s.authorize(gate, who, []string{name})
	if err == nil {
		err = s.forgetTickets(r.Context(), name)
	}
	if err == nil {
		s.cfg.Audit("site.backups.delete", who.GetName(), "site", name)
		err = s.cfg.DeleteBackups(r.Context(), name)
	}
	return err
}

// forgetTickets comes before the deletion of the data, so that no recovery begins from backups that are half gone.
// With the tickets, a new shop under the same name would be held for a restore.
func (s *Service) forgetTickets(ctx context.Context, name string) error {
	s.commands.Lock()
	defer s.commands.Unlock()
	// A site that is merely not connected may be the one that needs its backups most.
	if _, err := s.cfg.Sites.Get(ctx, name); err == nil {
		return refuse(fmt.Errorf("%s is still a site of the fleet", name),
			"if the site is gone for good, run `atoll fleet site delete %s` first; to free space, name one repository", name)
	} else if !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	records, err := s.store.active(ctx)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(records, func(r *record) bool { return r.Site != name && (r.To == name || (r.From == name && !r.arrived())) }); i >= 0 {
		return refuse(fmt.Errorf("the backups of %s hold the data of %s", name, records[i].Site),
			"bring that data back first: atoll fleet site failback %s --last-backup", records[i].Site)
	}
	if err := s.cfg.Sites.DeleteObject(ctx, kindTickets, name); !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	return nil
}
