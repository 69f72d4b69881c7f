package hubclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/remedy"
)

// diagnoseTimeout is enough for a few megabytes over a 64 kbit/s uplink.
const diagnoseTimeout = 15 * time.Minute

// Diagnose fetches the support archive of a site.
func (c *Client) Diagnose(ctx context.Context, site string, r diagnose.Request) (diagnose.Archive, error) {
	patient := *c.http
	patient.Timeout = diagnoseTimeout
	address := c.host + "/sites/" + url.PathEscape(site) + "/k8s" + diagnose.HubPath
	archive, err := diagnose.Fetch(ctx, &patient, address, r, diagnose.SiteBytes)
	if err == nil {
		return archive, nil
	}
	try := "try again; if the uplink is slow, add --no-pod-logs"
	if refused := new(diagnose.RefusedError); errors.As(err, &refused) {
		// An older site passes the request on to its API server, which knows no such path.
		unknownPath := strings.Contains(refused.Message, "cannot post path") ||
			(refused.Status == http.StatusNotFound && !strings.Contains(refused.Message, "/sites/"))
		switch {
		case unknownPath:
			err, try = errors.New("its version of atoll has no diagnosis"), "upgrade the site"
		case refused.Status == http.StatusForbidden, refused.Status == http.StatusNotFound:
			try = "check the name with `atoll fleet site list`; you need the role operator there, and the site's --hub-reach must allow it"
		case refused.Status == http.StatusNotImplemented:
			try = "run `kubectl cluster-info dump` through the hub"
		case refused.Status == http.StatusBadGateway:
			try = "try again; if the site stays offline, have somebody there open its status page, or run `sudo atoll diagnose` on a node"
		case refused.Status == http.StatusUnauthorized:
			try = "log in with `atoll fleet login`"
		}
	}
	return archive, remedy.Wrap(fmt.Errorf("diagnose site %s: %w", site, err), "%s", try)
}
