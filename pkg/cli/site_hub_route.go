package cli

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/atollhq/atoll/pkg/network/egress"
)

// hubRoutes combines the node's and the site's settings for connections to the hub.
type hubRoutes struct {
	fixed  *url.URL // --hub-proxy
	egress func() egress.Policy
}

// configured leaves out a proxy that this node overrides, since falling back from it would change nothing.
func (h hubRoutes) configured() egress.Route {
	policy := h.egress()
	if h.fixed != nil || policy.FromEnvironment() {
		return egress.Route{CAs: policy.Route.CAs}
	}
	return policy.Route
}

func (h hubRoutes) proxy(route func() egress.Route) func(*http.Request) (*url.URL, error) {
	return func(r *http.Request) (*url.URL, error) {
		policy := h.egress()
		if policy.Route = route(); h.fixed != nil {
			return h.fixed, nil
		}
		return policy.Proxy(r)
	}
}

// hubRouteRecord is an egress.Record in a Secret: the route may hold a password, and the next leader needs it.
type hubRouteRecord struct{ secrets corev1client.SecretInterface }

const (
	hubRouteSecret = "atoll-hub-route"
	hubRouteKey    = "route.v1.json"
)

func (h hubRouteRecord) Load(ctx context.Context) (egress.Route, error) {
	secret, err := h.secrets.Get(ctx, hubRouteSecret, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return egress.Route{}, nil
	}
	if err != nil {
		return egress.Route{}, err
	}
	var route egress.Route
	if json.Unmarshal(secret.Data[hubRouteKey], &route) != nil {
		return egress.Route{}, nil // the next route that works replaces a damaged record
	}
	return route, nil
}

func (h hubRouteRecord) Save(ctx context.Context, route egress.Route) error {
	data, err := json.Marshal(route)
	if err != nil {
		return err
	}
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: hubRouteSecret}, Data: map[string][]byte{hubRouteKey: data}}
	if _, err = h.secrets.Update(ctx, secret, metav1.UpdateOptions{}); apierrors.IsNotFound(err) {
		_, err = h.secrets.Create(ctx, secret, metav1.CreateOptions{})
	}
	return err
}
