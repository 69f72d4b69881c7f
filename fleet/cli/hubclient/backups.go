package hubclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/contract/backup"
)

func backupsPath(site string) string { return "/v1/site-backups/" + url.PathEscape(site) }

// SiteBackups lists the repositories that the hub stores for a site, which may have been deleted.
func (c *Client) SiteBackups(ctx context.Context, site string) ([]backup.Summary, error) {
	return items[backup.Summary](ctx, c, backupsPath(site))
}

// DeleteBackupRepository deletes one repository of a site.
func (c *Client) DeleteBackupRepository(ctx context.Context, site, id string) error {
	return c.do(ctx, http.MethodDelete, backupsPath(site)+"/"+url.PathEscape(id), nil, nil)
}

// DeleteSiteBackups deletes all repositories of a deleted site, and the hub's record of its backups.
func (c *Client) DeleteSiteBackups(ctx context.Context, site string) error {
	return c.do(ctx, http.MethodDelete, backupsPath(site), nil, nil)
}

// CheckSiteBackup makes the hub check a site's newest backup now, and correct the site's status by the result.
func (c *Client) CheckSiteBackup(ctx context.Context, site string) (check hubapi.BackupCheck, err error) {
	err = c.do(ctx, http.MethodPost, backupsPath(site)+"/check", nil, &check)
	return check, err
}
