package proxy_test

import (
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/ingress/accesslog"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

func (f *fixture) counts(r traffic.Route) (c traffic.Counts) {
	all := f.Requests()
	if i := slices.IndexFunc(all, func(c traffic.Counts) bool { return c.Route == r }); i >= 0 {
		c = all[i]
	}
	return c
}

func TestEachRequestCountsOnce(t *testing.T) {
	arrived := make(chan struct{}, 100)
	app := server(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch how := r.URL.Query().Get("how"); how {
		case "fail":
			w.WriteHeader(http.StatusInternalServerError)
		case "refuse":
			w.WriteHeader(http.StatusConflict)
		case "drop":
			panic(http.ErrAbortHandler)
		case "hang":
			arrived <- struct{}{}
			<-r.Context().Done()
		case "break", "download", "stream":
			if how != "stream" {
				w.Header().Set("Content-Length", "1000000")
			}
			_, _ = w.Write(make([]byte, 100_000))
			if _ = http.NewResponseController(w).Flush(); how != "break" {
				<-r.Context().Done()
			}
		}
	})
	header := func(c *rawConn) {
		_, err := c.reader.ReadString('\n')
		check(c.t, err)
	}
	leave := func(c *rawConn) { check(c.t, c.Close()) }
	for name, row := range map[string]struct {
		how     string
		timeout time.Duration
		client  func(*rawConn)
		want    traffic.Status
		logged  int // the status code
	}{
		"an answer":                       {"", 0, header, traffic.Success, 0},
		"a refusal":                       {"refuse", 0, header, traffic.ClientError, 0},
		"the app's error":                 {"fail", 0, header, traffic.ServerError, 500},
		"a dropped connection":            {"drop", 0, header, traffic.ServerError, 502},
		"a timeout":                       {"hang", time.Millisecond, header, traffic.Timeout, 504},
		"a response that breaks off":      {"break", 0, func(c *rawConn) { _, _ = io.Copy(io.Discard, c.reader) }, traffic.ServerError, 200},
		"a client that leaves a download": {"download", 0, func(c *rawConn) { header(c); leave(c) }, traffic.Success, 0},
		"a stream that goes on":           {"stream", 0, header, traffic.Success, 0},
		"a client that gives up":          {"hang", 0, func(c *rawConn) { <-arrived; leave(c) }, traffic.Abandoned, 499},
	} {
		t.Run(name, func(t *testing.T) {
			for len(arrived) > 0 {
				<-arrived
			}
			f, failures := newFixture(t), make(chan accesslog.Entry, 10)
			f.FailureLog = func(e accesslog.Entry) { failures <- e }
			rule := route.Rule{Name: route.RuleName("Ingress", "shop", "till"), Match: path(route.PathPrefix, "/sales"), Backends: to(app)}
			rule.Timeouts.Read = row.timeout
			conn := f.serve(rule).dial()
			row.client(conn.send("POST /sales/7;jsessionid=secret?how=" + row.how + " HTTP/1.1\r\nHost: shop.example\r\n" +
				login("ann:secret") + "\r\nContent-Length: 2\r\n\r\n{}"))
			var want [traffic.Statuses]uint64
			want[row.want] = 1
			counted := func() bool { return f.counts(rule.Route()).Requests == want }
			eventually(t, "the request is counted as "+row.want.String(), counted)
			if row.logged != 0 {
				got := <-failures
				equal(t, "the log", got, accesslog.Entry{
					Time: got.Time, Seconds: got.Seconds, Client: "127.0.0.1", Method: "POST", Host: "shop.example", Path: "/sales/7",
					Status: row.logged, Rule: "Ingress shop/till", Endpoint: app.String(), Failure: row.want.String(),
				})
			}
			_ = conn.Close() // some clients have
			eventually(t, "the request has ended", func() bool { return f.InFlight() == 0 })
			var timed uint64
			for _, n := range f.counts(rule.Route()).Buckets {
				timed += n
			}
			if !counted() || timed != 1 || len(failures) > 0 {
				t.Errorf("got %+v, and %d more lines", f.Requests(), len(failures))
			}
		})
	}
}

func TestCountsOutlastTables(t *testing.T) {
	till := says(route.RuleName("HTTPRoute", "shop", "till")+" spec.rules[0]", path(route.PathExact, "/sale"))
	key := traffic.Route{Kind: "HTTPRoute", Namespace: "shop", Name: "till", Path: "/sale"}
	f := newFixture(t).serve(till, says("Ingress shop/idle", path(route.PathExact, "/idle")))
	f.get("/sale", "User-Agent: "+serviceimport.TradeCheckAgent)
	f.get("/sale")
	f.serve(till).get("/sale")
	f.serve().get("/sale")
	eventually(t, "two sales and one request without a route", func() bool {
		return f.counts(key).Requests[traffic.Success] == 2 && f.counts(traffic.Route{}).Requests[traffic.ClientError] == 1
	})
	equal(t, "routes with counts", len(f.Requests()), 2)
}
