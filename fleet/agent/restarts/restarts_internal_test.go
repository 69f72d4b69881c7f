package restarts

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/records"
)

func TestOnlyTheCauseIsBlamed(t *testing.T) {
	const secret, quota, till = "Secret/pos/db", "ResourceQuota/pos/q", "Deployment/pos/till"
	type objects = []preflight.Object
	type stamps = map[preflight.Object]preflight.Stamp
	by := func(app string) preflight.Stamp { return preflight.Stamp{Version: "2", App: app} }
	for name, row := range map[string]struct {
		cause    preflight.Object
		now      stamps
		declared objects // by the app config, which had the Secret
		old      []string
		want     string
	}{
		"deleted":               {cause: secret, now: stamps{till: by("till"), quota: by("guard")}, want: "config"},
		"deleted by hand":       {cause: secret, now: stamps{till: by("till")}, declared: objects{secret}},
		"key removed":           {cause: secret, now: stamps{secret: by("config")}, declared: objects{secret}, want: "config"},
		"new reference":         {cause: "Secret/pos/unread", now: stamps{"Secret/pos/unread": by("config"), till: by("till")}, want: "till"},
		"quota lowered":         {cause: quota, now: stamps{quota: by("guard"), till: by("till")}, want: "guard"},
		"quota lowered by hand": {cause: quota, now: stamps{quota: by(""), till: by("till")}},
		"workload grown":        {cause: quota, now: stamps{quota: {Version: "1", App: "guard"}, till: by("till")}, want: "till"},
		"new limits":            {cause: "LimitRange/pos/", now: stamps{"LimitRange/a/l": by("till"), "LimitRange/pos/l": by("guard")}, want: "guard"},
		"there before":          {cause: quota, now: stamps{quota: by("guard")}, old: []string{"id"}},
	} {
		report := &preflight.Report{Stamps: row.now, Troubles: []preflight.Trouble{{ID: "id", Running: true, Causes: objects{row.cause, till}}}}
		for app, had := range map[string]objects{"config": {secret}, "guard": nil, "till": nil} {
			b := baseline{Troubles: row.old, Declared: had, Versions: map[preflight.Object]string{secret: "1", quota: "1", till: "1"}}
			if blamed := len(b.caused(app, report, row.declared)) > 0; blamed != (app == row.want) {
				t.Errorf("%s: %s is blamed: %v", name, app, blamed)
			}
		}
	}
}

// emptyBaselines has an empty baseline for every app.
type emptyBaselines struct{ records.KV }

func (emptyBaselines) Get(context.Context, string) ([]byte, int64, error) {
	data, err := format.Marshal(baseline{})
	return data, 1, err
}

func TestHangingScansDelayAPushByAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _ time.Duration) (*preflight.Report, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		m := New(Config{Scan: hang, KV: emptyBaselines{}, Unit: 10 * time.Second, Log: slog.New(slog.DiscardHandler)})
		start := time.Now()
		for apps := []string{"a", "b", "c"}; len(apps) > 0 && time.Since(start) < time.Hour; <-time.After(time.Second) {
			asked := time.Now()
			text, err := m.Broken(t.Context(), apps[0])
			if text != "" || time.Since(asked) > answerWithin {
				t.Fatalf("the answer is %q after %s", text, time.Since(asked))
			}
			if err == nil {
				apps = apps[1:]
			}
		}
		if took := time.Since(start); took < time.Minute || took > 75*time.Second {
			t.Errorf("the push passed after %s", took)
		}
	})
}
