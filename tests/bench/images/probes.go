package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/retry"
)

// latency sums up the probes that ran beside a download.
type latency struct{ Median, Longest time.Duration }

func (l latency) String() string {
	return fmt.Sprintf("%d, %d", l.Median.Milliseconds(), l.Longest.Milliseconds())
}

// measure repeats a probe until ctx ends. The last probe may finish after that.
func (l *latency) measure(ctx context.Context, pause time.Duration, probe func() error) error {
	var waits []time.Duration
	for retry.Sleep(ctx, pause) {
		began := time.Now()
		err := probe()
		if err != nil {
			return err
		}
		waits = append(waits, time.Since(began))
		slices.Sort(waits)
		l.Median, l.Longest = waits[len(waits)/2], waits[len(waits)-1]
	}
	return nil
}

// askSite sends the request of `kubectl version` through the hub.
func (h *hub) askSite(ctx context.Context) error {
	_, err := h.request(ctx, http.MethodGet, "/sites/shop/k8s/version", "")
	return err
}

// causeReport edits the site and waits for a report. The hub pokes an edited site, which says hello and then reports
// its verdict again: two round trips.
func (h *hub) causeReport(ctx context.Context) error {
	before, err := h.storedReports(ctx)
	if err != nil {
		return err
	}
	err = h.patchNetwork(ctx, fmt.Sprintf(`{"mayBeAwayFor":"1h%ds"}`, before))
	if err != nil {
		return err
	}
	return await(ctx, "a report", 50*time.Millisecond, func(ctx context.Context) error {
		now, err := h.storedReports(ctx)
		if err == nil && now == before {
			return errors.New("the hub has stored none")
		}
		return err
	})
}

func (h *hub) storedReports(ctx context.Context) (n int, err error) {
	metrics, err := h.request(ctx, http.MethodGet, "/metrics", "")
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(metrics, "\natoll_hub_reports_total ")
	_, err = fmt.Sscan(value, &n)
	return n, err
}

func (h *hub) patchNetwork(ctx context.Context, network string) error {
	_, err := h.request(ctx, http.MethodPatch, "/apis/"+api.InventoryVersion.String()+"/sites/shop", `{"spec":{"network":`+network+`}}`)
	return err
}

func (h *hub) request(ctx context.Context, method, path, patch string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, method, h.URL+path, strings.NewReader(patch))
	if err != nil {
		return "", err
	}
	r.Header.Set("Authorization", "Bearer "+h.password)
	r.Header.Set("Accept-Encoding", "identity")
	if patch != "" {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	return checktest.Body(h.client.Do(r))
}
