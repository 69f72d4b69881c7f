package sites_test

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// manySites makes a store with sites and the apps that each is to run.
func manySites(b *testing.B, count int) (*sites.Store, []wire.App) {
	b.Helper()
	s, err := sites.Open(b.Context(), sites.Config{Path: filepath.Join(b.TempDir(), "sites.db")})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = s.Close() })
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			if _, err := s.Create(b.Context(), site(fmt.Sprintf("site-%05d", i), "region", "south")); err != nil {
				b.Error(err)
			}
		})
	}
	wg.Wait()
	var apps []wire.App
	for i := range 30 {
		apps = append(apps, app(fmt.Sprintf("app-%02d", i), fmt.Sprint(i), nil))
	}
	return s, apps
}

func perSite(b *testing.B, began time.Time, count int) {
	b.ReportMetric(float64(time.Since(began).Microseconds())/float64(count)/float64(b.N), "µs/site")
}

// A release for 2,000 sites with 30 apps each.
func BenchmarkAssign(b *testing.B) {
	const count = 2000
	s, apps := manySites(b, count)
	began := time.Now()
	round := 0
	for b.Loop() {
		round++
		apps[0] = app("app-00", fmt.Sprint("round", round), nil)
		var all []sites.Assignment
		for i := range count {
			all = append(all, sites.Assignment{Site: fmt.Sprintf("site-%05d", i), Release: fmt.Sprint("r-", round), Commit: "c", Apps: apps})
		}
		if told, err := s.Assign(b.Context(), all); err != nil || len(told) != count {
			b.Fatalf("%d, %v", len(told), err)
		}
	}
	perSite(b, began, count)
}

// 2,000 sites report all of their 30 apps, and then one of them again.
func BenchmarkReport(b *testing.B) {
	const count = 2000
	s, apps := manySites(b, count)
	began := time.Now()
	round := 0
	for b.Loop() {
		round++
		var states []wire.AppStatus
		for _, a := range apps {
			states = append(states, wire.AppStatus{Name: a.Name, Bundle: a.Bundle, Wanted: a.Bundle, State: wire.StateHealthy, Objects: round})
		}
		for _, r := range []*wire.Report{{Generation: int64(round), All: true, Apps: states}, {Generation: int64(round), Apps: states[:1]}} {
			var wg sync.WaitGroup
			for i := range count {
				wg.Go(func() {
					if _, err := s.Report(b.Context(), fmt.Sprintf("site-%05d", i), r); err != nil {
						b.Error(err)
					}
				})
			}
			wg.Wait()
		}
	}
	perSite(b, began, count)
}

// BenchmarkList reads ten thousand sites in pages, as kubectl does.
func BenchmarkList(b *testing.B) {
	const count, page = 10_000, 500
	s, _ := manySites(b, count)
	b.ReportAllocs()
	for b.Loop() {
		seen := 0
		for after := ""; ; {
			p, err := s.List(b.Context(), nil, after, page)
			if err != nil {
				b.Fatal(err)
			}
			seen += len(p.Sites)
			if after = p.Next; after == "" {
				break
			}
		}
		if seen != count {
			b.Fatalf("%d sites of %d", seen, count)
		}
	}
}
