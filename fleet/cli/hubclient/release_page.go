package hubclient

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// LastReleases lists the last limit releases (0: all) before one ("": no bound), oldest first, and reports whether
// older ones exist.
func (c *Client) LastReleases(ctx context.Context, limit int, before string) (list []api.Release, older bool, err error) {
	options := metav1.ListOptions{Limit: 250}
	if limit > 0 {
		// Hubs before 0.4 lack the route, and the list begins with the first release. Any other error recurs below.
		path := fmt.Sprintf("/v1/release-page?limit=%d&before=%s", limit, url.QueryEscape(before))
		if start, err := call[hubapi.ReleasePage](ctx, c, http.MethodGet, path, nil); err == nil {
			options.Continue, older = start.Continue, start.Continue != ""
		}
	}
	list = []api.Release{}
	for {
		page, next, err := kinds.Page[api.Release](ctx, c.objects, options)
		if err != nil {
			return nil, false, err
		}
		if end := slices.IndexFunc(page, func(r api.Release) bool { return before != "" && r.Name >= before }); end >= 0 {
			page, next = page[:end], ""
		}
		list = append(list, page...)
		if options.Continue = next; next == "" {
			break
		}
	}
	slices.SortFunc(list, func(a, b api.Release) int { return cmp.Compare(a.Spec.Number, b.Spec.Number) })
	if limit > 0 && len(list) > limit {
		list, older = list[len(list)-limit:], true
	}
	return list, older, nil
}
