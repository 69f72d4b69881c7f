package trade

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestTry(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/declined":
			http.Error(w, "card 4111 of "+r.Header.Get("Authorization"), http.StatusInternalServerError)
		case "/login":
			http.Redirect(w, r, "/", http.StatusFound)
		case "/hang":
			<-r.Context().Done()
		default:
			_, _ = fmt.Fprintf(w, "%s %s %s %s", r.Method, r.TLS.ServerName, r.Header.Get("Authorization"), body)
		}
	}))
	defer server.Close()
	address, trusted := netip.MustParseAddrPort(server.Listener.Addr().String()), x509.NewCertPool()
	trusted.AddCert(server.Certificate())
	for _, row := range []struct {
		name, host, path string
		check            Check
		roots            *x509.CertPool
		want             string
	}{
		{"the address itself", "", "/", Check{}, trusted, ""},
		{"a name is sent and not looked up", "example.com", "/", Check{Contains: "POST example.com secret basket"}, trusted, ""},
		{"a name that the certificate lacks", "till.test", "/", Check{}, trusted, "not till.test"},
		{"another CA", "", "/", Check{}, x509.NewCertPool(), "unknown authority"},
		{"an error", "", "/declined?token=secret", Check{}, trusted, "status 500 Internal Server Error"},
		{"an error that is wanted", "", "/declined", Check{Status: 500}, trusted, ""},
		{"a redirect is not followed", "", "/login", Check{}, trusted, "status 302"},
		{"another answer", "", "/", Check{Contains: "sold"}, trusted, `does not contain "sold"`},
		{"no answer", "", "/hang", Check{Timeout: 200 * time.Millisecond}, trusted, "no answer within 200ms"},
	} {
		c := row.check
		target, err := url.Parse(fmt.Sprintf("https://%s:%d%s", row.host, address.Port(), row.path))
		if err != nil {
			t.Fatal(err)
		}
		if c.URL, c.Method, c.Body, c.Header = *target, "POST", "basket", (http.Header{"Authorization": {"secret"}}); c.Timeout == 0 {
			c.Timeout = time.Minute
		}
		err = c.Try(t.Context(), address.Addr(), row.roots)
		if got := fmt.Sprint(err); (err == nil) != (row.want == "") || !strings.Contains(got, row.want) || strings.Contains(got, "secret") {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

func TestHistory(t *testing.T) {
	for attempts, want := range map[string]Outcome{
		"": Untried, "x": Untried, "xx": Fails, ".": Passes, ".x": Passes, ".xx": Fails, ".xxxxxx.": Passes,
		".x.x.": Passes, ".x.x.x.": Unsteady, ".x.x.xxx.": Passes, ".x.x.x" + strings.Repeat(".", 12): Passes,
	} {
		var h history
		now := time.Unix(0, 0)
		for _, attempt := range attempts {
			h.note(map[rune]error{'x': errors.New("refused")}[attempt], now)
			now = h.due
		}
		if got := h.result(now); got.Outcome != want {
			t.Errorf("%q: %+v, want %s", attempts, got, want)
		}
	}
}

func TestHurriedAttempts(t *testing.T) {
	for period, want := range map[time.Duration]int{time.Second: 60, 5 * time.Second: 12, passingEvery: 6} {
		h, start := history{check: Check{Hurried: period}}, time.Unix(0, 0)
		attempts := 0
		for now := start; now.Sub(start) < time.Minute; now = h.next(true) {
			h.note(nil, now)
			attempts++
		}
		if attempts != want {
			t.Errorf("%d attempts in a minute at a period of %s, want %d", attempts, period, want)
		}
	}

	h, now := history{check: Check{Hurried: time.Second}}, time.Unix(0, 0)
	for _, attempt := range "...x...x...x...x." {
		h.note(map[rune]error{'x': errors.New("refused")}[attempt], now)
		now = h.next(true)
	}
	if got := h.result(now); got.Outcome != Passes {
		t.Errorf("lapses of extra attempts make the check %s", got.Outcome)
	}
}

func TestCombine(t *testing.T) {
	holder := func(o Outcome) Result { return Result{Name: "sale", Outcome: o, Local: true} }
	other := func(o Outcome) Result { return Result{Name: "sale", Outcome: o} }
	for _, row := range []struct {
		name    string
		results []Result
		want    Outcome
	}{
		{"the address works only on its holder", []Result{holder(Passes), other(Fails), other(Fails)}, Fails},
		{"one server has a bad cable", []Result{holder(Passes), other(Fails), other(Passes)}, Passes},
		{"the holder is alone", []Result{holder(Fails)}, Fails},
		{"the others are starting", []Result{holder(Passes), other(Untried), other("of a newer release")}, Passes},
		{"no virtual IP", []Result{holder(Fails), holder(Passes)}, Passes},
	} {
		for asking := range row.results { // every server must come to the same result
			if got := Combine(row.results[asking:asking+1], row.results, []Result{{Name: "removed", Outcome: Passes}}); len(got) != 1 || got[0].Outcome != row.want {
				t.Errorf("%s, on server %d: %+v", row.name, asking, got)
			}
		}
	}
}
