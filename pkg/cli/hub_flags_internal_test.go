package cli

import (
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/checktest"
)

// withHubFlags parses flags as `atoll hub` does, and calls check instead of starting a hub.
func withHubFlags(t *testing.T, flags string, check func(*cli.Context)) {
	t.Helper()
	app := &cli.App{Flags: hubCommand(Streams{}).Flags, Action: func(c *cli.Context) error { check(c); return nil }}
	checktest.NoError(t, app.Run(strings.Fields("hub "+flags)))
}

func TestReplicaFlagsOfASingleHubGetAWarning(t *testing.T) {
	for flags, want := range map[string]string{
		"--datastore postgres://db/a":                                      "",
		"--datastore postgres://db/a --secret-file s --peer-url https://h": "",
		"--datastore postgres://db/a --peer-url https://h":                 "flag=--peer-url",
		"--secret-file s": "flag=--secret-file",
	} {
		var log strings.Builder
		withHubFlags(t, flags, func(c *cli.Context) { warnOfReplicaFlags(c, slog.New(slog.NewTextHandler(&log, nil))) })
		if got := log.String(); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: warnings %q, want %q", flags, got, want)
		}
	}
}

func TestHubFlagsReachTheConfiguration(t *testing.T) {
	for _, row := range []struct {
		flags string
		read  func(*cli.Context) any
		want  any
	}{
		{
			"--render-memory 1Gi --render-timeout 2m",
			func(c *cli.Context) any { return checktest.Must(hubRenderLimits(c)) },
			render.Limits{MemoryBytes: 1 << 30, StepTime: 2 * time.Minute},
		},
		{
			"--hub-backup /b --hub-backup-skip images --hub-backup-region north --hub-backup-credentials keys --hub-backup-recipient age1",
			func(c *cli.Context) any { return *hubBackupSchedule(c) },
			hub.BackupSchedule{
				Location:   hub.BackupLocation{Address: "/b", Region: "north", CredentialsFile: "keys"},
				Recipients: []string{"age1"}, Interval: 12 * time.Hour, Keep: 14, Skip: []string{"images"},
			},
		},
		{
			"--sso-issuer https://id --sso-scope roles --sso-username-claim sub --sso-groups-claim teams --sso-lifetime 8h",
			func(c *cli.Context) any { return *checktest.Must(hubSSO(c)) },
			hub.SSO{
				Issuer: "https://id", Scopes: []string{"roles"}, UsernameClaim: "sub", GroupsClaim: "teams",
				Recheck: 2 * time.Minute, Lifetime: 8 * time.Hour,
			},
		},
		{
			"--metrics-headers-file metrics --logs-headers-file logs --mqtt-ca-file ca",
			func(c *cli.Context) any { return hubTelemetry(c) },
			hub.Telemetry{MetricsHeadersFile: "metrics", LogsHeadersFile: "logs", MQTTCAFile: "ca"},
		},
	} {
		withHubFlags(t, row.flags, func(c *cli.Context) {
			if got := row.read(c); !reflect.DeepEqual(got, row.want) {
				t.Errorf("%s: %+v, want %+v", row.flags, got, row.want)
			}
		})
	}
}
