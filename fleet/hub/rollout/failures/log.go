package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites/sitecall"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	siteTimeout    = 8 * time.Second
	maxAnswerBytes = 64 << 10
)

// logHandler passes the caller's request to the handler of `kubectl logs`, so that the same grants, the same limit of
// the site and the same audit log apply. A refusal is an excerpt that says why it has no lines.
func (s *Service) logHandler(sites http.Handler) route.Func[*failurelog.Excerpt] {
	return func(r *http.Request, who user.Info) (*failurelog.Excerpt, error) {
		query := r.URL.Query()
		name, app, bundle := query.Get("site"), query.Get("app"), wire.Digest(query.Get("bundle"))
		_, err := time.Parse(time.RFC3339, query.Get("at"))
		if err != nil || !wire.ValidName(name) || !wire.ValidName(app) || (bundle != "" && !bundle.Valid()) {
			return nil, route.Fail(http.StatusBadRequest,
				remedy.Wrap(errors.New("site, app, bundle or at is missing or invalid"), "take them from /v1/rollouts/NAME/failures"))
		}
		if err := s.Gate.MaySeeSite(who, name); err != nil {
			return nil, route.Fail(http.StatusForbidden, err)
		}
		var e failurelog.Excerpt
		switch site, exists := s.Sites.Remembered(name); {
		case !exists:
			e.Missing = "the site has been deleted"
		case site.Status.Phase == api.PhaseAway:
			e.Missing = "the site is offline, and only the site has the log"
		default:
			e = excerptIn(askSite(sites, r, name))
		}
		return new(e.Cleaned()), nil
	}
}

// askSite returns a status of 0 if the site's answer is late, cut off or too long.
func askSite(sites http.Handler, r *http.Request, site string) (status int, body []byte) {
	ctx, cancel := context.WithTimeout(r.Context(), siteTimeout)
	defer cancel()
	request := r.Clone(ctx)
	request.URL, request.RequestURI = &url.URL{Path: reach.URL("", site) + failurelog.HubPath, RawQuery: r.URL.RawQuery}, ""
	request.Header.Del("Accept-Encoding")
	request.Header.Del("Upgrade")
	request.Header.Set("Accept", "application/json")
	status, _, body = sitecall.Do(sites, request, maxAnswerBytes)
	return status, body
}

// excerptIn interprets a site's answer. An older site passes the request to its API server, which has no such path.
func excerptIn(status int, body []byte) (e failurelog.Excerpt) {
	const tooOld = "the site's version of atoll keeps no logs of failed containers; upgrade the site"
	var refusal metav1.Status
	_ = json.Unmarshal(body, &refusal) // any other body leaves the message empty
	switch {
	case status == 0:
		e.Missing = "the site did not answer in time"
	case status == http.StatusOK:
		if json.Unmarshal(body, &e) != nil || (len(e.Lines) == 0 && e.Missing == "") {
			return failurelog.Excerpt{Missing: tooOld}
		}
	case status == http.StatusNotFound, status == http.StatusForbidden && strings.Contains(refusal.Message, failurelog.HubPath):
		e.Missing = tooOld
	default:
		e.Missing = cmp.Or(refusal.Message, fmt.Sprintf("the site answers with status %d", status))
	}
	return e
}
