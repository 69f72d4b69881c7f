package hub_test

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub"
)

// envPlanted makes TestMain start the shared hub with marked credentials in its settings.
const envPlanted = "ATOLL_TEST_PLANTED"

const markPrefix = "Zq8xW3vJ"

// mark returns the value to plant in a place.
func mark(place string) string {
	shared.planted[place] = markPrefix + strings.ReplaceAll(place, " ", "-") + "-7Kw"
	return shared.planted[place]
}

// formsOf returns a value as it is, and the part of its base64 that is the same in any surrounding text.
func formsOf(value string) []string {
	forms := []string{value}
	for skip := range 3 {
		rest := value[skip:]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(rest[:len(rest)/3*3])))
	}
	return forms
}

func indexOfValue(text, value string) int {
	for _, form := range formsOf(value) {
		if at := strings.Index(text, form); at >= 0 {
			return at
		}
	}
	return -1
}

// search fails the test for each marked value in a text, except those of the places that the reader may see.
func search(t *testing.T, where, text string, allowed ...string) {
	t.Helper()
	for place, value := range shared.planted {
		if at := indexOfValue(text, value); at >= 0 && !hasAnyPrefix(place, allowed...) {
			t.Errorf("%s has the %s: ...%s...", where, place, text[max(at-200, 0):min(at+80, len(text))])
		}
	}
}

// echoHost plays every server to which the hub sends a credential. It refuses each request, and quotes the request in
// its answer, as error pages of proxies do.
type echoHost struct {
	secure, plain *httptest.Server
	ca            string
	requests      buffer // with their credentials
	messages      buffer // the bodies of alerts and commit statuses
}

func (e *echoHost) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a part is quoted as well as the whole
	quote := r.Header.Get("Authorization") + " " + r.Header.Get("X-Amz-Security-Token")
	if user, password, ok := r.BasicAuth(); ok {
		quote += " " + user + ":" + password
	}
	quote += " " + r.RequestURI
	status := http.StatusUnauthorized
	w.Header().Set("Content-Type", "application/json")
	first, _, _ := strings.Cut(r.URL.Path[1:], "/")
	switch {
	case strings.HasSuffix(r.URL.Path, "/openid-configuration"):
		fmt.Fprintf(w, `{"issuer":"%s/sso","authorization_endpoint":"%[1]s/sso/auth","token_endpoint":"%[1]s/sso/token"}`, e.secure.URL)
		return
	case first == "sso":
		quote += " " + string(body)
	case first == "hook", first == "api":
		fmt.Fprintln(&e.messages, r.URL.Path[:len(first)+1], string(body))
	case first == "bucket":
		fmt.Fprintln(&e.requests, r.Header)
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s</Message></Error>", html.EscapeString(r.Header.Get("X-Amz-Security-Token")))
		return
	case first == "store", strings.Contains(r.URL.Path, "/broken"): // most clients quote more of a 400 than of a 401
		status = http.StatusBadRequest
	}
	if r.Header.Get("Authorization") == "" && first == "v2" {
		status = http.StatusUnauthorized
	}
	fmt.Fprintln(&e.requests, quote)
	w.Header().Set("WWW-Authenticate", `Basic realm="echo"`)
	w.WriteHeader(status)
	text, _ := json.Marshal(quote) // a string always encodes
	fmt.Fprintf(w, `{"message":%s,"error":"invalid_client","error_description":%[1]s,"errors":[{"code":"DENIED","message":%[1]s}]}`, text)
}

func (e *echoHost) host() string { return strings.TrimPrefix(e.secure.URL, "https://") }

// await returns once the hub has sent the values of some places, so that their failures are real.
func (e *echoHost) await(t *testing.T, places ...string) {
	t.Helper()
	for _, place := range places {
		eventually(t, "the "+place, func() string {
			if indexOfValue(e.requests.String(), shared.planted[place]) < 0 {
				return "was not sent"
			}
			return ""
		})
	}
}

// plantInSettings gives the hub an identity provider, a bucket for its backups, a log store and a broker. The servers
// end with the process.
func plantInSettings(cfg *hub.Config, dir string) error {
	shared.planted, shared.echo = map[string]string{}, &echoHost{}
	shared.echo.secure, shared.echo.plain = httptest.NewTLSServer(shared.echo), httptest.NewServer(shared.echo)
	shared.echo.ca = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: shared.echo.secure.Certificate().Raw}))
	var errs []error
	file := func(name, text string) string {
		errs = append(errs, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	cfg.Log = slog.New(slog.NewTextHandler(shared.logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
	cfg.SSO = &hub.SSO{
		Issuer: shared.echo.secure.URL + "/sso", ClientID: "hub", ClientSecretFile: file("sso", mark("client secret")), Roots: []byte(shared.echo.ca),
		UsernameClaim: "email", Recheck: time.Minute, Lifetime: time.Hour,
	}
	cfg.BackupSchedule.Location = hub.BackupLocation{
		Address: shared.echo.plain.URL + "/bucket/hub", Region: "eu", CredentialsFile: file("bucket", fmt.Sprintf(
			"[default]\naws_access_key_id = id\naws_secret_access_key = %s\naws_session_token = %s\n", mark("bucket key"), mark("bucket token"))),
	}
	cfg.Telemetry = hub.Telemetry{
		LogsURL:         shared.echo.plain.URL + "/store/logs?key=" + mark("log store query"),
		LogsHeadersFile: file("logs", "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte("hub:"+mark("log store password")))),
		MQTTURL:         "mqtt://" + strings.TrimPrefix(shared.echo.plain.URL, "http://"), MQTTUsername: "hub",
		MQTTPasswordFile: file("mqtt", mark("broker password")),
	}
	return errors.Join(errs...)
}
