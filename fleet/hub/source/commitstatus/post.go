package commitstatus

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	postTimeout    = 10 * time.Second
	maxAnswerBytes = 8 << 10
	maxRetryAfter  = time.Hour
)

// client posts with the credentials in one Secret.
type client struct {
	token string
	http  *http.Client
}

// newClient reads only the keys that a pull reads. Whoever edits a Source chooses the Secret and the URL, and must not
// get a webhook's or a Receiver's `token` that way.
func newClient(secret map[string][]byte) (*client, error) {
	token := strings.TrimSpace(string(plaintext.Decode(secret["password"])))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, remedy.Wrap(errors.New("the key password is missing, or is not one word of ASCII"), "store an API token under that key")
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	trusted := roots.AppendCertsFromPEM(secret["ca.crt"])
	if len(secret["ca.crt"]) > 0 && !trusted {
		return nil, remedy.Wrap(errors.New("ca.crt holds no PEM certificate"), "correct or remove that key")
	}
	return &client{token: token, http: &http.Client{
		Timeout: postTimeout,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
			TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		},
		// A redirect would turn the POST into a GET that succeeds.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// refusal is an answer other than 2xx.
type refusal struct {
	host, text string
	status     int
	retryAfter time.Duration
}

func (r *refusal) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%s answered %d %s: %s", r.host, r.status, http.StatusText(r.status), r.text), ": ")
}

// mayBeOfCommit reports whether the commit can be the cause. Gitea answers 500 for a commit that it does not have.
func (r *refusal) mayBeOfCommit() bool {
	switch r.status {
	case http.StatusBadRequest, http.StatusNotFound, http.StatusUnprocessableEntity, http.StatusInternalServerError:
		return true
	}
	return false
}

// isRateLimit also knows GitHub's secondary rate limit, which only its text tells from a token without the right. Older
// Enterprise Servers call that limit abuse detection.
func (r *refusal) isRateLimit() bool {
	text := strings.ToLower(r.text)
	saysSo := strings.Contains(text, "rate limit") || strings.Contains(text, "abuse detection")
	return r.status == http.StatusTooManyRequests || (r.status == http.StatusForbidden && saysSo)
}

func (r *refusal) remedy() string {
	switch {
	case r.retryAfter > 0, r.isRateLimit(), r.status == http.StatusConflict, r.status >= 500:
		return "wait; the hub keeps trying"
	case r.status/100 == 3:
		return "the hub follows no redirect: put the repository's present address into spec.url, or set spec.commitStatus.apiURL"
	case r.status == http.StatusUnauthorized, r.status == http.StatusForbidden:
		return "store a token that may write commit statuses as the Secret's password"
	}
	return "check spec.commitStatus.provider and apiURL, and that the token may write to the repository"
}

// post returns the GitLab pipeline for the commit's next post, or 0. That result is also valid with an error.
func (c *client) post(ctx context.Context, t target, commit string, m message) (pipeline int64, err error) {
	pipeline, err = c.send(ctx, t, commit, m)
	// The pipeline was deleted, or is of another branch than the source now has. The next attempt lets GitLab choose.
	if r, ok := errors.AsType[*refusal](err); ok && r.status == http.StatusNotFound && strings.Contains(r.text, "pipeline_id") {
		return 0, remedy.Instead(err, "wait; the hub posts to another pipeline")
	}
	if t.provider != api.ProviderGitLab {
		return 0, err
	}
	return cmp.Or(pipeline, m.Pipeline), err
}

// send returns the pipeline that the answer names, or 0.
func (c *client) send(ctx context.Context, t target, commit string, m message) (pipeline int64, err error) {
	body, err := json.Marshal(m)
	if err != nil {
		return 0, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url+commit, bytes.NewReader(body))
	if err != nil {
		return 0, remedy.Wrap(err, "correct spec.commitStatus.apiURL")
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Accept", "application/json")
	request.Header.Set("User-Agent", "atoll-hub")
	response, err := c.http.Do(request)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return 0, remedy.Wrap(err, "put the Git host's CA into the Secret, as ca.crt")
	}
	if err != nil {
		return 0, remedy.Wrap(err, "check that the hub can reach the Git host; the hub keeps trying")
	}
	defer func() { _ = response.Body.Close() }()
	r := &refusal{host: request.URL.Host, status: response.StatusCode, retryAfter: retryAfter(response.Header, time.Now())}
	var answer struct {
		Message  any   // GitLab's may be an object
		Pipeline int64 `json:"pipeline_id"`
	}
	_ = json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(&answer) // the status says enough
	if answer.Message != nil {
		r.text = describe(strings.ReplaceAll(fmt.Sprint(answer.Message), c.token, "[redacted]"))
	}
	switch {
	case r.status/100 == 2 && strings.Contains(response.Header.Get("Content-Type"), "json"):
		return answer.Pipeline, nil
	case r.status/100 == 2:
		r.text = "the answer is not JSON, and may be a login page"
	case t.provider == api.ProviderGitLab && strings.HasPrefix(r.text, "Cannot transition status via :run from :running"):
		return 0, nil
	}
	return 0, remedy.Wrap(r, "%s", r.remedy())
}

// retryAfter returns the pause that a rate limit asks for, or 0.
func retryAfter(header http.Header, now time.Time) time.Duration {
	seconds, _ := strconv.ParseInt(header.Get("Retry-After"), 10, 64)
	if seconds == 0 && header.Get("X-Ratelimit-Remaining") == "0" {
		reset, _ := strconv.ParseInt(header.Get("X-Ratelimit-Reset"), 10, 64)
		seconds = reset - now.Unix()
	}
	return time.Duration(min(max(seconds, 0), int64(maxRetryAfter.Seconds()))) * time.Second
}
