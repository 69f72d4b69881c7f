package hubclient

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
)

func runPath(name string) string { return "/v1/runs/" + url.PathEscape(name) }

// CreateRun starts a run, or with DryRun only shows its sites.
func (c *Client) CreateRun(ctx context.Context, q *runapi.Request) (runapi.Run, error) {
	return call[runapi.Run](ctx, c, http.MethodPost, "/v1/runs", q)
}

// Runs lists the runs at the user's sites, oldest first and without their results.
func (c *Client) Runs(ctx context.Context) ([]runapi.Run, error) {
	return items[runapi.Run](ctx, c, "/v1/runs")
}

// Run returns one run.
func (c *Client) Run(ctx context.Context, name string, withResults bool) (runapi.Run, error) {
	return call[runapi.Run](ctx, c, http.MethodGet, runPath(name)+"?results="+strconv.FormatBool(withResults), nil)
}

// RunOutput returns the output of the sites that have a result, or of one of them if site is set.
func (c *Client) RunOutput(ctx context.Context, name, site string) ([]runapi.SiteOutput, error) {
	all := []runapi.SiteOutput{}
	for after := ""; ; after = all[len(all)-1].Site {
		page, err := items[runapi.SiteOutput](ctx, c, runPath(name)+"/output?"+url.Values{"site": {site}, "after": {after}}.Encode())
		if err != nil || len(page) == 0 {
			return all, err
		}
		all = append(all, page...)
	}
}
