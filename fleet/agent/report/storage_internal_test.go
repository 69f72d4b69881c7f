package report

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/pace"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
)

type fixedStorage struct {
	volumeapi.Backups
	volumes []volumeapi.Volume
	backups volumeapi.BackupStatus
}

func (f *fixedStorage) List(context.Context) ([]volumeapi.Volume, error) { return f.volumes, nil }

func (f *fixedStorage) Status(context.Context) (volumeapi.BackupStatus, error) { return f.backups, nil }

func TestStorageIsReportedRarely(t *testing.T) {
	site := &fixedStorage{}
	s := &Storage{cfg: Config{Volumes: site, Backups: site, Pace: pace.Intervals{Usage: time.Hour}}}
	if s.Unsent(t.Context(), true) != nil {
		t.Error("a site without volumes reports storage")
	}
	backedUp := func() { site.backups.Last = map[string]time.Time{"v": site.backups.Last["v"].Add(time.Hour)} }
	for _, step := range []struct {
		name     string
		change   func()
		reported bool
		problem  string
	}{
		{"a snapshot", func() { site.volumes = []volumeapi.Volume{{ID: "v", SizeBytes: 1000, State: volumeapi.Healthy}} }, false, ""},
		{"a claim", func() { site.volumes[0].Namespace, site.volumes[0].Claim = "shop", "data" }, true, ""},
		{"usage", func() { site.volumes[0].UsedBytes = 300 }, false, ""},
		{"the first backup", backedUp, true, ""},
		{"the next", backedUp, false, ""},
		{"some time later", func() { s.sentAt = time.Time{} }, true, ""},
		{"a little more usage", func() { s.sentAt, site.volumes[0].UsedBytes = time.Time{}, 310 }, false, ""},
		{"overdue", func() { site.backups.Problem = &volumeapi.Problem{Cause: "overdue"} }, true, "backups: overdue"},
		{"a lost copy", func() { site.volumes[0].State = volumeapi.Degraded }, true, "volume shop/data is degraded"},
		{"no volume left", func() { site.volumes = nil }, true, ""},
	} {
		step.change()
		s.Poll(t.Context())
		report := s.Unsent(t.Context(), false)
		if (report != nil) != step.reported || (report != nil && !strings.HasPrefix(report.Problem, step.problem)) {
			t.Errorf("%s: the report is %+v", step.name, report)
		}
		s.Confirm(report)
	}
}

func TestThresholdsOfUsageAreReportedAtOnce(t *testing.T) {
	site := &fixedStorage{volumes: []volumeapi.Volume{{Namespace: "shop", Claim: "data", SizeBytes: 128 << 20, UsedBytes: 1, State: volumeapi.Healthy}}}
	s := &Storage{cfg: Config{Volumes: site, Pace: pace.Intervals{Usage: time.Hour}}}
	const unknown, nothing = 0, 0
	for i, step := range []struct{ percent, reported int }{
		{10, 10}, {89, nothing}, {90, 90}, {89, nothing}, {90, nothing}, {94, nothing}, {95, 95}, {100, 100}, {unknown, nothing}, {40, 40},
	} {
		v := &site.volumes[0]
		if v.UsedPercent, v.Shortage = step.percent, nil; step.percent >= volumeapi.NearlyFullPercent {
			v.Shortage = &volumeapi.Problem{Cause: "nearly full"}
		}
		s.Poll(t.Context())
		got := nothing
		if report := s.Unsent(t.Context(), false); report != nil {
			got = reportedPercent(report.Volumes[0])
			s.Confirm(report)
		}
		if got != step.reported {
			t.Errorf("step %d, %+v: reported %d", i, step, got)
		}
	}
}

func TestLocalClaimsAreReported(t *testing.T) {
	site, claims := &fixedStorage{}, expendable.Claims{Needed: []string{"shop/ledger"}, Expendable: []string{"shop/cache"}}
	s := &Storage{cfg: Config{Volumes: site}, claims: func(context.Context) (expendable.Claims, error) { return claims, nil }}
	if report := s.Unsent(t.Context(), true); report == nil || !slices.Equal(report.LocalClaims, claims.Needed) {
		t.Errorf("without replicated volumes, the report is %+v", report)
	}
	site.volumes = []volumeapi.Volume{{Namespace: "shop", Claim: "cache"}, {Namespace: "shop", Claim: "ledger"}}
	s.Poll(t.Context())
	if report := s.Unsent(t.Context(), false); len(report.LocalClaims) > 0 || !report.Volumes[0].Expendable || report.Volumes[1].Expendable {
		t.Errorf("after a migration, the report is %+v", report)
	}
}
