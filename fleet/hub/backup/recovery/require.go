package recovery

import (
	"context"
	"errors"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release/residency"
)

// checkRequire refuses a target that an app's require selector excludes. Skipped apps count too, because the target
// gets the key to the whole backup.
func (s *Service) checkRequire(ctx context.Context, r *record) error {
	if r.arrived() {
		return nil
	}
	err := residency.CheckRecovery(ctx, s.cfg.Sites, r.Site, r.To)
	breach, ok := errors.AsType[*residency.Breach](err)
	switch {
	case !ok:
		return err
	case r.To == r.Site:
		return refuse(err, "correct the labels of %s, or push another require for app %s", r.Site, breach.App)
	}
	return refuse(err, "choose a site from `atoll fleet site list -l '%s'`; --skip does not help, because the host gets the whole backup", breach.Require)
}

// permittedAt leaves out the apps that a guest was assigned after its failover, and that must not run on the host.
func (s *Service) permittedAt(ctx context.Context, host, guest string, apps []wire.App) ([]wire.App, error) {
	rules, err := residency.Read(ctx, s.cfg.Sites)
	if err != nil {
		return nil, err
	}
	site, err := s.cfg.Sites.Get(ctx, host)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(apps, func(a wire.App) bool {
		outside := !rules.Permits(a.Name, site.Labels)
		if outside {
			s.cfg.Log.Warn("an app of a guest is withheld from a host outside its require", "app", a.Name, "site", guest, "host", host)
		}
		return outside
	}), nil
}
