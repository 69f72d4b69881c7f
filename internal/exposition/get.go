package exposition

import (
	"context"
	"errors"
	"net/http"
	"net/url"
)

// accept does not name OpenMetrics: some libraries choose that format at any mention, and then rename series.
const accept = "text/plain;version=0.0.4,*/*;q=0.1"

const maxRedirects = 10

// Get requests a page. Frameworks redirect /metrics to /metrics/, so Get follows redirects, but only on the same address
// and port: a pod must not steer the node's requests. Any other redirect is returned as the response.
func Get(ctx context.Context, transport http.RoundTripper, address string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", accept)
	client := http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects || origin(next.URL) != origin(request.URL) {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // the URL's query may hold a token
	}
	return response, err
}

func origin(u *url.URL) [3]string {
	if u.Port() == "" {
		return [3]string{u.Scheme, u.Hostname(), "80"}
	}
	return [3]string{u.Scheme, u.Hostname(), u.Port()}
}
