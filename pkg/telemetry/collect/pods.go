package collect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/exposition"
	"github.com/atollhq/atoll/internal/remedy"
)

// Annotations by which a pod opts in. prometheus.io/scrape is not one of them: many charts set it by default, and a
// site's uplink may be metered.
const (
	AnnotationPort = "telemetry.atoll.dev/port"
	AnnotationPath = "telemetry.atoll.dev/path"
	AnnotationKeep = "telemetry.atoll.dev/keep"
	AnnotationLogs = "telemetry.atoll.dev/logs"
)

// Limits of a scrape.
const (
	scrapeTimeout = 10 * time.Second // Prometheus's default
	maxPodSeries  = 2000
	maxNodeSeries = 5000
	maxNodeBytes  = 2 << 20 // of the encoded series
)

// Pod is a pod of this node.
type Pod struct {
	Namespace, Name, UID string // UID as in the name of the pod's log directory
	OwnerKind, Owner     string // the workload
	Annotations          map[string]string
	Address              netip.Addr
	Running, Ended       bool
	Ready                bool
	Restarts             int
}

func podCounts(pods []Pod) []Metric {
	var ready, unready, restarts float64
	for _, p := range pods {
		restarts += float64(p.Restarts)
		if p.Ready {
			ready++
		} else if !p.Ended {
			unready++
		}
	}
	return []Metric{
		{"atoll_node_container_restarts", nil, restarts},
		{"atoll_node_pods", []string{"state", "ready"}, ready}, {"atoll_node_pods", []string{"state", "unready"}, unready},
	}
}

// scrapePods returns the series of the pods that opt in, with `up` for each, and an error that names a pod that failed.
func scrapePods(ctx context.Context, pods []Pod, millis int64) (all []telemetry.Series, _ error) {
	pods = slices.DeleteFunc(slices.Clone(pods), func(p Pod) bool {
		_, wanted := p.Annotations[AnnotationPort]
		return !wanted || !p.Running || !p.Address.IsValid()
	})
	// In a fixed order, so that the node's limit always leaves out the same pods.
	slices.SortFunc(pods, func(a, b Pod) int { return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name)) })
	var failures []error
	size := 0
	for group := range slices.Chunk(pods, 4) { // a few at a time, to bound the memory
		series, errs := make([][]telemetry.Series, len(group)), make([]error, len(group))
		var g errgroup.Group
		for i, p := range group {
			g.Go(func() error { series[i], errs[i] = scrapePod(ctx, p, millis); return nil })
		}
		_ = g.Wait()
		for i, p := range group {
			up, err, added := 1.0, errs[i], len(telemetry.EncodeSeries(series[i]))
			if err == nil && (len(all)+len(series[i]) > maxNodeSeries || size+added > maxNodeBytes) {
				err = tooMany(fmt.Errorf("the pods of this node have more than %d series or %d bytes", maxNodeSeries, maxNodeBytes))
			}
			if err == nil {
				all, size = append(all, series[i]...), size+added
			} else {
				up, failures = 0, append(failures, fmt.Errorf("scrape pod %s/%s: %w", p.Namespace, p.Name, err))
			}
			all = append(all, seriesOf([]Metric{{"up", []string{"namespace", p.Namespace, "pod", p.Name}, up}}, millis)...)
		}
	}
	if len(failures) == 0 {
		return all, nil
	}
	return all, remedy.Wrap(fmt.Errorf("telemetry: %d of %d scrapes fail: %w", len(failures), len(pods), failures[0]), "%s",
		cmp.Or(remedy.Of(failures[0]), "check the pod's telemetry.atoll.dev annotations, and that it serves Prometheus's text format over HTTP"))
}

func tooMany(err error) error {
	return remedy.Wrap(err, "choose the metrics to send with the annotation %s", AnnotationKeep)
}

func scrapePod(ctx context.Context, p Pod, millis int64) ([]telemetry.Series, error) {
	port, err := strconv.ParseUint(p.Annotations[AnnotationPort], 10, 16)
	if err != nil || port == 0 {
		return nil, fmt.Errorf("%s is not a port number", AnnotationPort)
	}
	path := cmp.Or(p.Annotations[AnnotationPath], "/metrics")
	if !strings.HasPrefix(path, "/") { // anything else could change the URL's host
		return nil, fmt.Errorf("%s does not begin with /", AnnotationPath)
	}
	keep, err := regexp.Compile("^(?:" + cmp.Or(p.Annotations[AnnotationKeep], ".*") + ")$")
	if err != nil {
		return nil, fmt.Errorf("%s is not a regular expression", AnnotationKeep)
	}
	filter := exposition.Filter{Keep: func(name string) bool { return name != "up" && keep.MatchString(name) }}
	page, err := fetch(ctx, "http://"+netip.AddrPortFrom(p.Address, uint16(port)).String()+path, filter)
	if errors.Is(err, exposition.ErrTooMuchKept) {
		return nil, tooMany(err)
	} else if err != nil {
		return nil, err
	}
	return podSeries(page, p, millis)
}

// fetch uses no proxy, so that an annotation reaches only the pod's own address.
func fetch(ctx context.Context, address string, filter exposition.Filter) (*exposition.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	response, err := exposition.Get(ctx, &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10}, address)
	if invalid, ok := errors.AsType[*url.Error](err); ok {
		return nil, fmt.Errorf("%s is not a path: %w", AnnotationPath, invalid.Err)
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the pod answers with status %d", response.StatusCode)
	}
	return exposition.Read(response, filter)
}
