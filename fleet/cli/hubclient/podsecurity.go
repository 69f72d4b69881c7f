package hubclient

import (
	"context"
	"net/http"
	"net/url"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// PodSecurityLevel returns the level that a namespace of a site enforces by its label, or "".
func (c *Client) PodSecurityLevel(ctx context.Context, site, namespace string) (string, error) {
	path := "/sites/" + url.PathEscape(site) + "/k8s/api/v1/namespaces/" + url.PathEscape(namespace)
	object, err := call[metav1.PartialObjectMetadata](ctx, c, http.MethodGet, path, nil)
	return object.Labels["pod-security.kubernetes.io/enforce"], err
}
