package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/sitebackups"
	"github.com/atollhq/atoll/pkg/remedy"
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
func (h *Hub) siteBackupRoutes(mux *http.ServeMux) {
	p := h.parts
	handle := func(pattern, verb, siteVerb string, serve func(http.ResponseWriter, *http.Request, user.Info, string)) {
		mux.HandleFunc(pattern, p.gate.RequireSite(verb, "sites", siteVerb, func(w http.ResponseWriter, r *http.Request, who user.Info) {
			if site := r.PathValue("site"); wire.ValidName(site) {
				serve(w, r, who, site)
			} else {
				httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("%q is not the name of a site", site))
			}
		}))
	}
	handle("GET /v1/site-backups/{site}", "get", access.View, func(w http.ResponseWriter, r *http.Request, _ user.Info, site string) {
		repositories, err := p.siteBackups.Repositories(r.Context(), site)
		httpjson.WriteList(w, repositories, err)
	})
	handle("POST /v1/site-backups/{site}/check", "get", access.View, func(w http.ResponseWriter, r *http.Request, who user.Info, _ string) {
		p.recovery.ServeCheck(w, r, who)
	})
	handle("DELETE /v1/site-backups/{site}/{id}", "administer", access.Administer, func(w http.ResponseWriter, r *http.Request, who user.Info, site string) {
		id := r.PathValue("id")
		existed, err := p.siteBackups.DeleteRepository(r.Context(), site, id)
		if existed {
			p.audit.Record("backups deleted", who.GetName(), "site", site, "repository", id)
		}
		switch {
		case err != nil:
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		case !existed:
			httpjson.WriteProblem(w, http.StatusNotFound, fmt.Errorf("site %s has no repository %q", site, id))
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	})
}
