package forward

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

// The tests with real brokers are in fleet/hub/telemetry/relay, which has the other end.

func TestMatches(t *testing.T) {
	for _, row := range []struct {
		filter, topic string
		want          bool
	}{
		{"#", "a/b", true}, {"a/#", "a", true}, {"a/#", "ab", false}, {"a/+", "a/", true}, {"a/+", "a", false},
		{"a/+", "a/b/c", false}, {"+/+", "/a", true}, {"a/+/#", "a", false}, {"a/b", "a/b", true}, {"a/b", "A/b", false},
	} {
		if matches(row.filter, row.topic) != row.want {
			t.Errorf("%+v", row)
		}
	}
}

func forwarderFor(dir string, m *settings.MQTT) *Forwarder {
	return New(Config{
		Dir: dir, Tick: time.Second, Leads: func() bool { return true },
		Settings: func() settings.Resolved { return settings.Resolved{Spec: settings.Spec{MQTT: m}} },
	})
}

func TestNothingRunsWithoutTopics(t *testing.T) {
	for _, m := range []*settings.MQTT{nil, {URL: "mqtt://broker"}} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			f := forwarderFor(dir, m)
			f.UseHub(ship.Hub{}) // any use would panic
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			checktest.NoError(t, f.Run(ctx, func() {}))
			if files := checktest.Must(os.ReadDir(dir)); len(files) > 0 || len(f.Problems()) > 0 {
				t.Errorf("files %v, problems %v", files, f.Problems())
			}
		})
	}
}

func TestAServerWithoutAHubSaysSo(t *testing.T) {
	f := forwarderFor(t.TempDir(), &settings.MQTT{Forward: settings.MQTTForward{Topics: []string{"#"}}})
	if problems := f.Problems(); f.target().filters != nil || len(problems) != 1 || !strings.Contains(problems[0].Error(), "no hub") {
		t.Errorf("target %v, problems %v", f.target(), problems)
	}
}

func TestALossIsShownForAnHourAndCountedForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, want := range []string{"2 so far: too large", "4 so far: too large"} {
			f := forwarderFor(dir, nil)
			checktest.NoError(t, f.append(spool.Record{}, telemetry.Outcome{Refused: 2, Cause: "too large"}))
			if problems := f.findings.list(); len(problems) != 1 || !strings.Contains(problems[0].Error(), want) {
				t.Errorf("problems: %v", problems)
			}
			time.Sleep(time.Hour)
			if problems := f.findings.list(); len(problems) > 0 {
				t.Errorf("after an hour: %v", problems)
			}
		}
	})
}
