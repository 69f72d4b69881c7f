package hubclient

import (
	"cmp"
	"context"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/session"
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

// BackupCommand runs a session of the kind session.Backups or session.Restore, and passes each response to seen.
func (c *Client) BackupCommand(ctx context.Context, site string, r session.Request, seen func(command.Response)) error {
	_, err := reports(ctx, c, site, r, seen)
	return err
}

// BackupObjects returns the encrypted backups that the hub stores for a site. They can only be read.
func (c *Client) BackupObjects(site string) backup.Destination {
	return backup.HubClient{Transport: cmp.Or(c.http.Transport, http.DefaultTransport), URL: c.host + backupsPath(site) + "/objects/"}
}
