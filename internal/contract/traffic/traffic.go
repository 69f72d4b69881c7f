// Package traffic defines what the ingress counts of the requests that it answers, and the metrics that these counts
// become in telemetry and in metric rules.
//
// The package depends on the standard library alone, because the ingress proxy uses it. The JSON form passes between
// processes and nodes of different releases, so the statuses and the bounds must keep their positions.
package traffic

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"
)

// The metrics, and the label of Status.
const (
	RequestsMetric = "atoll_ingress_requests_total"
	DurationMetric = "atoll_ingress_request_duration_seconds"
	StatusLabel    = "status"
	// FailuresSelector selects the requests whose Status has Failed.
	FailuresSelector = RequestsMetric + `{` + StatusLabel + `=~"5xx|timeout|abandoned"}`
)

// Status is the class of a request's outcome.
type Status uint8

// The statuses, the failures last.
const (
	Success Status = iota // also an upgrade to a WebSocket
	Redirect
	ClientError
	ServerError
	Timeout
	Abandoned
	Statuses // their number
)

// CodeAbandoned stands for the response that a client did not wait for. The number is nginx's.
const CodeAbandoned = 499

// StatusOf classifies an HTTP status code.
func StatusOf(code int) Status {
	switch {
	case code == http.StatusGatewayTimeout:
		return Timeout
	case code == CodeAbandoned, code == http.StatusRequestTimeout:
		return Abandoned
	case code >= 500:
		return ServerError
	case code >= 400:
		return ClientError
	case code >= 300:
		return Redirect
	}
	return Success
}

// Failed reports whether the client did not get the app's answer to what it asked.
func (s Status) Failed() bool { return s >= ServerError }

func (s Status) String() string {
	return [Statuses]string{"2xx", "3xx", "4xx", "5xx", "timeout", "abandoned"}[s]
}

// Bounds are the upper bounds of the buckets of durations. Each costs every route of every site a series.
var Bounds = [...]time.Duration{
	25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 10 * time.Second,
}

// Route is one path of an Ingress, HTTPRoute or GRPCRoute. The zero value stands for requests that belong to none.
// No field comes from a request, so clients cannot add series.
type Route struct {
	Kind      string `json:"kind,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name,omitempty"`
	Path      string `json:"path,omitempty"`
	Backend   string `json:"backend,omitempty"` // tells the same path of several hosts apart
}

// Counts are the requests of one route on one node.
type Counts struct {
	Route Route `json:"route"`
	// Since is when the counts were first reported. They never fall while it stays the same.
	Since    time.Time        `json:"since"`
	Requests [Statuses]uint64 `json:"requests"`
	// Buckets count the waits for the response header by Bounds, without those of the lower buckets.
	Buckets      [len(Bounds) + 1]uint64 `json:"buckets"`
	WaitedMicros uint64                  `json:"waitedMicros"`
}

// Sample is the value of one series. Labels alternates names and values, and has no empty value.
type Sample struct {
	Name   string
	Labels []string
	Value  float64
}

// Samples returns all series of the route, also those at zero: Prometheus sees no increase in a series' first sample.
func (c Counts) Samples() (all []Sample) {
	r := c.Route
	add := func(name string, value float64, label, text string) {
		s := Sample{Name: name, Value: value}
		for _, l := range [][2]string{{"kind", r.Kind}, {"namespace", r.Namespace}, {"route", r.Name}, {"path", r.Path}, {"backend", r.Backend}, {label, text}} {
			if l[1] != "" {
				s.Labels = append(s.Labels, l[0], l[1])
			}
		}
		all = append(all, s)
	}
	for status := range Statuses {
		add(RequestsMetric, float64(c.Requests[status]), StatusLabel, status.String())
	}
	var total uint64
	for i, n := range c.Buckets {
		total += n
		bound := "+Inf"
		if i < len(Bounds) {
			bound = strconv.FormatFloat(Bounds[i].Seconds(), 'g', -1, 64)
		}
		add(DurationMetric+"_bucket", float64(total), "le", bound)
	}
	add(DurationMetric+"_count", float64(total), "", "")
	add(DurationMetric+"_sum", math.Round(float64(c.WaitedMicros)/1e4)/100, "", "") // hundredths take fewer bytes on the uplink
	return all
}

// Object names the Ingress, HTTPRoute or GRPCRoute whose counts are asked for.
type Object struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// Reading is one node's answer about an Object.
type Reading struct {
	Node   string
	Counts []Counts
	Err    error
}

// Reader asks all nodes of a site that are alive.
type Reader func(context.Context, Object) []Reading
