// Package notify sends the messages of package alert to a webhook or an Alertmanager.
//
// A destination's URL can be a credential. No error of this package holds more of it than the host.
package notify

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	timeout         = 10 * time.Second
	maxAnswerBytes  = 4 << 10
	maxExcerptBytes = 200
)

// Refusal is an answer other than 2xx.
type Refusal struct {
	Host   string
	Status int
	// Answer is the beginning of the body, without the credentials that the hub knows. Error leaves it out, because
	// errors are logged.
	Answer string
}

func (r *Refusal) Error() string {
	return fmt.Sprintf("%s answered %d %s", r.Host, r.Status, http.StatusText(r.Status))
}

// Rejected reports whether the receiver objects to the message, so that another message may succeed.
func Rejected(err error) bool {
	var r *Refusal
	return errors.As(err, &r) &&
		(r.Status == http.StatusBadRequest || r.Status == http.StatusRequestEntityTooLarge || r.Status == http.StatusUnprocessableEntity)
}

// Explain returns an error with the receiver's answer, for administrators.
func Explain(err error) string {
	var r *Refusal
	if errors.As(err, &r) && r.Answer != "" {
		return err.Error() + ": " + r.Answer
	}
	return err.Error()
}

// PostTest sends an alert of type Test. In an Alertmanager it fires for two minutes, which outlasts the usual group_wait.
func (d *Destination) PostTest(ctx context.Context, user string, now time.Time) error {
	id, summary := strings.ToLower(rand.Text()[:16]), "test alert, sent by "+printable.Line(user)
	m := alert.Message{ID: "msg_" + id, Event: alert.Firing, At: now.UTC(), View: alert.View{Alert: alertapi.Alert{
		ID: id, Type: alertapi.Test, Severity: alertapi.Warning, Summary: summary, Remedy: "Nothing: this receiver works.",
		Since: now.UTC(), Path: "/ui/alerts", Count: 1, Problems: []alertapi.Problem{{Text: summary}},
	}}}
	if !d.alertmanager {
		return d.PostWebhook(ctx, m, now)
	}
	m.Event, m.At = alert.Resolved, m.At.Add(2*time.Minute)
	return d.PostAlertmanager(ctx, []alert.Message{m}, now)
}

func (d *Destination) post(ctx context.Context, to *url.URL, body []byte, header http.Header) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("the URL at %s cannot be requested", to.Host)
	}
	request.Header = header
	header.Set("Content-Type", "application/json")
	header.Set("User-Agent", "atoll-hub")
	if d.authorization != "" {
		header.Set("Authorization", d.authorization)
	}
	client := http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
			TLSClientConfig: &tls.Config{RootCAs: d.roots, MinVersion: tls.VersionTLS12},
		},
		// A redirect would turn the POST into a GET that succeeds, or take the alert to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(request)
	if err != nil {
		return d.unreachable(err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode/100 == 2 {
		return nil
	}
	answer, _ := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes)) // the status says enough
	refusal := &Refusal{Host: to.Host, Status: response.StatusCode, Answer: prose.Truncate(wire.OneLine(d.redact(string(answer))), maxExcerptBytes)}
	return remedy.Wrap(refusal, "%s", remedyFor(response.StatusCode))
}

func (d *Destination) unreachable(err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) {
		err = withURL.Err
	}
	text, try := prose.Truncate(wire.OneLine(d.redact(err.Error())), 2*maxExcerptBytes), "check that the receiver runs, and that the hub can reach it"
	var untrusted *tls.CertificateVerificationError
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		text = fmt.Sprintf("no answer within %s", timeout)
	case errors.As(err, &untrusted):
		try = "put the receiver's CA into the Secret, as " + keyCA
	}
	return remedy.Wrap(fmt.Errorf("post to %s: %s", d.url.Host, text), "%s", try)
}

func remedyFor(status int) string {
	switch {
	case status/100 == 3:
		return "the hub follows no redirect: use the final URL"
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return "check the credentials in the Secret, and that the receiver has the same signing secret"
	case status == http.StatusNotFound, status == http.StatusGone, status == http.StatusMethodNotAllowed:
		return "check the URL; an Alertmanager's is its base address"
	case status == http.StatusBadRequest, status == http.StatusUnprocessableEntity:
		return "check the URL; for a chat that refuses unknown fields, set spec.webhook.format to Text"
	}
	return "look at the receiver's log; the hub keeps trying"
}
