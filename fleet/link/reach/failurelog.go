package reach

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
)

// failureLogs serves the logs that the site has kept of failed containers.
type failureLogs struct {
	cfg       SiteConfig
	api       *url.URL
	transport http.RoundTripper
}

func (f failureLogs) serve(w http.ResponseWriter, r *http.Request, who person) {
	query := r.URL.Query()
	at, _ := time.Parse(time.RFC3339, query.Get("at")) // the hub has checked it
	e, err := f.cfg.FailureLog(r.Context(), query.Get("app"), wire.Digest(query.Get("bundle")), at)
	allowed := true
	if err == nil && e.Pod != "" {
		allowed, err = f.mayRead(r.Context(), who, r.Header.Get(wire.HeaderReachSession), e)
	}
	switch {
	case err != nil:
		refuse(w, failurelog.HubPath, http.StatusBadGateway, metav1.StatusReasonServiceUnavailable, "the site could not look up the log: "+err.Error())
	case !allowed:
		refuse(w, failurelog.HubPath, http.StatusForbidden, metav1.StatusReasonForbidden,
			fmt.Sprintf("the site's RBAC does not let %s read logs in namespace %s", who.name, e.Namespace))
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(e) // fails only if the caller is gone
	}
}

// mayRead asks the site's API server whether the user could read the pod's live log. The pod need not exist any more.
func (f failureLogs) mayRead(ctx context.Context, who person, session string, e failurelog.Excerpt) (bool, error) {
	review := authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{
		ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: "get", Resource: "pods", Subresource: "log", Namespace: e.Namespace, Name: e.Pod},
	}}
	body, err := json.Marshal(review)
	if err != nil {
		return false, err
	}
	address := url.URL{Scheme: f.api.Scheme, Host: f.api.Host, Path: "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address.String(), bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	request.Header.Set("Content-Type", "application/json")
	actAs(request.Header, who, session, f.cfg.Kube.BearerToken)
	answer, err := f.transport.RoundTrip(request)
	if err != nil {
		return false, fmt.Errorf("check the user's access: %w", err)
	}
	defer func() { _ = answer.Body.Close() }() // only read
	if answer.StatusCode >= http.StatusMultipleChoices {
		return false, fmt.Errorf("check the user's access: the API server answers %s", answer.Status)
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, 1<<20)).Decode(&review); err != nil {
		return false, fmt.Errorf("check the user's access: %w", err)
	}
	return review.Status.Allowed, nil
}
