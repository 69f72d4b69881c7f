// Package expositiontest has the table of pages that Prometheus, metric rules and telemetry must read alike.
package expositiontest

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
)

// Sales is the sum of sales_total on every page that can be read.
const Sales = 7

// Page is a pod's way to answer at /metrics.
type Page struct {
	Name, ContentType, Body string
	Gzip                    bool
	RedirectTo              string
	Unreadable              bool
	// Lenient marks a page that Prometheus 2.42 refuses, and that Prometheus 3 or a released atoll reads.
	Lenient bool
}

// Pages returns the table.
func Pages() []Page {
	const open, seven, counter = "application/openmetrics-text; version=1.0.0", "sales_total 7\n", "# TYPE sales_total counter\n"
	return []Page{
		{Name: "plain", ContentType: "text/plain; version=0.0.4", Body: counter + seven},
		{Name: "no Content-Type", Body: seven},
		{Name: "labelled as HTML", ContentType: "text/html; charset=utf-8", Body: seven},
		{Name: "labelled as JSON", ContentType: "application/json", Body: seven},
		{Name: "gzip", Body: seven, Gzip: true},
		{Name: "a redirect", Body: seven, RedirectTo: "/metrics/"},
		{Name: "no last line break", Body: "sales_total 7"},
		{Name: "blanks and a trailing comma", Body: "\n\nsales_total{a=\"b\", c=\"d\",} \t 0.7e1 \n"},
		{Name: "TYPE twice", Body: counter + "sales_total{a=\"1\"} 3\nother 1\n" + counter + "sales_total{a=\"2\"} 4\n"},
		{Name: "TYPE after its sample", Body: seven + counter},
		{Name: "HELP twice, with a backslash", Body: "# HELP sales_total a\n# HELP sales_total C:\\till \"\n" + seven},
		{Name: "a series twice", Body: seven + "sales_total 4\nsales_total{a=\"\"} 2\n"},
		{Name: "escapes in a value", Body: `sales_total{path="C:\till \" # \\"} 7` + "\n"},
		{Name: "a line break in a value", Body: "sales_total{error=\"a\nb\"} 7\n"},
		{Name: "a long line", Body: "other{q=\"" + strings.Repeat("x", 100<<10) + "\"} 1\n" + seven},
		{Name: "a long page", Body: strings.Repeat("other{q=\""+strings.Repeat("x", 1<<10)+"\"} 1\n", 2<<10) + seven},
		{Name: "a bound that is no number", Body: "# TYPE t histogram\nt_bucket{le=\"slow\"} NaN\n" + seven},
		{Name: "an exemplar", ContentType: open, Body: "# TYPE sales counter\nsales_total 7 # {id=\"7a\"} 1.0 1.5\n# EOF\n"},
		{Name: "the types of OpenMetrics", ContentType: open, Body: "# TYPE build info\nbuild_info{v=\"1\"} 1\n" +
			"# TYPE door stateset\ndoor{door=\"open\"} 1\n# TYPE sales_total unknown\n" + seven + "# EOF\n"},

		{Name: "CRLF", Body: "sales_total 7\r\n", Lenient: true},
		{Name: "a type in capitals", Body: "# TYPE sales_total COUNTER\n" + seven, Lenient: true},
		{Name: "OpenMetrics without EOF", ContentType: open, Body: seven, Lenient: true},
		{Name: "quoted names", Body: `{"sales.total","till.id"="1"} 7` + "\n", Lenient: true},

		{Name: "a web page", ContentType: "text/html", Body: "<html>secret</html>\n", Unreadable: true},
		{Name: "JSON", ContentType: "application/json", Body: `{"sales_total": "secret"}`, Unreadable: true},
		{Name: "a decimal comma", Body: "sales_total 7,0\n", Unreadable: true},
		{Name: "a label twice", Body: "sales_total{a=\"1\",a=\"2\"} 7\n", Unreadable: true},
		{Name: "an open quote", Body: "sales_total{a=\"secret} 7\n", Unreadable: true},
		{Name: "a redirect loop", RedirectTo: "/metrics", Unreadable: true},
	}
}

// Serve serves the page on loopback until the test ends.
func (p Page) Serve(t testing.TB) netip.AddrPort {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.RedirectTo != "" && r.URL.Path == "/metrics" {
			http.Redirect(w, r, p.RedirectTo, http.StatusTemporaryRedirect)
			return
		}
		w.Header().Set("Content-Type", p.ContentType)
		body := io.Writer(w)
		if p.Gzip {
			w.Header().Set("Content-Encoding", "gzip")
			packed := gzip.NewWriter(w)
			defer func() { _ = packed.Close() }() // the scraper notices
			body = packed
		}
		_, _ = io.WriteString(body, p.Body) // the scraper notices
	}))
	t.Cleanup(server.Close)
	return netip.MustParseAddrPort(server.Listener.Addr().String())
}
