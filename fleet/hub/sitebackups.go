package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/backup/sitebackups"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
)

// checkBackupDir refuses a missing directory, which is most likely a disk that is not mounted.
func checkBackupDir(dir string) error {
	if dir == "" {
		return nil
	}
	_, err := os.Stat(dir + "/.")
	if err != nil {
		return remedy.Wrap(fmt.Errorf("open the directory for backups: %w", err), "create or mount the directory of --backup-dir")
	}
	return nil
}

// newSiteBackups builds the store for the sites' volume backups.
func (h *Hub) newSiteBackups() *sitebackups.Store {
	cfg := sitebackups.Config{
		Dir: cmp.Or(h.cfg.BackupDir, h.cfg.DataDir), QuotaBytes: cmp.Or(h.cfg.BackupQuotaBytes, sitebackups.DefaultQuotaBytes),
		MayRead: func(ctx context.Context, reader, site string) (bool, error) {
			row, err := h.sites.Get(ctx, reader)
			return err == nil && row.Status.Recovery.MayRead(site), err
		},
		Log: h.log.With("component", "site-backups"),
	}
	if h.cfg.BackupDir == "" {
		cfg.Bucket = h.imageBackend
		if h.several() && cfg.Bucket == nil {
			cfg.Unavailable = remedy.Wrap(errors.New("the hub's replicas share no storage for backups"),
				"give every replica the same --image-bucket, or a shared file system as --backup-dir")
		}
	}
	return sitebackups.New(cfg)
}

// siteBackupRoutes let users see and free the space that a site's backups take. The site may have been deleted.
func (p *parts) siteBackupRoutes() []route.Route {
	viewer := route.AtSite("get", access.View).And("", checkSiteName)
	admin := route.AtSite("administer", access.Administer).And("", checkSiteName)
	return []route.Route{{
		Pattern: "GET /v1/site-backups/{site}", Name: "listBackupRepositories",
		Summary: "List a site's backup repositories",
		Caller:  viewer, Scope: route.PerSite, Region: route.Relay,
		Handler: route.List(func(r *http.Request, _ user.Info) ([]backup.Summary, error) {
			return p.siteBackups.Repositories(r.Context(), r.PathValue("site"))
		}),
	}, {
		Pattern: "GET /v1/site-backups/{site}/objects/{object...}", Summary: "List or download the encrypted objects of a site's backups",
		Caller: admin, Scope: route.PerSite, Region: route.AtRegion, Handler: route.Stream(p.backupReader()),
	}, {
		Pattern: "POST /v1/site-backups/{site}/check", Name: "checkBackup",
		Summary: "Check a site's newest backup now",
		Caller:  viewer, Scope: route.PerSite, Region: route.Relay, Handler: route.JSON(p.recovery.ServeCheck),
	}, {
		Pattern: "DELETE /v1/site-backups/{site}/{id}", Name: "deleteBackupRepository",
		Summary: "Delete one backup repository",
		Caller:  admin, Scope: route.PerSite, Region: route.AtRegion,
		Handler: route.Action(p.deleteBackupRepository),
	}}
}

// backupReader serves a site's objects. A download has thousands, so the audit trail gets one event now and then.
func (p *parts) backupReader() route.WriterFunc {
	const auditEvery = 10 * time.Minute
	audited := cache.NewExpiring()
	return func(w http.ResponseWriter, r *http.Request, who user.Info) {
		site := r.PathValue("site")
		reader := [2]string{who.GetName(), site}
		if _, ok := audited.Get(reader); !ok {
			audited.Set(reader, true, auditEvery)
			p.audit.Record("site.backups.read", who.GetName(), "site", site)
		}
		p.siteBackups.ServeReader(w, r, site, r.PathValue("object"))
	}
}

// checkSiteName guards the store, in which the name becomes part of a path.
func checkSiteName(r *http.Request, _ user.Info) error {
	if site := r.PathValue("site"); !wire.ValidName(site) {
		return route.Fail(http.StatusBadRequest, fmt.Errorf("%q is not the name of a site", site))
	}
	return nil
}

func (p *parts) deleteBackupRepository(r *http.Request, who user.Info) error {
	site, id := r.PathValue("site"), r.PathValue("id")
	existed, err := p.siteBackups.DeleteRepository(r.Context(), site, id)
	if existed {
		p.audit.Record("backups deleted", who.GetName(), "site", site, "repository", id)
	}
	switch {
	case err != nil:
		return err
	case !existed:
		return route.Fail(http.StatusNotFound, fmt.Errorf("site %s has no repository %q", site, id))
	default:
		return nil
	}
}
