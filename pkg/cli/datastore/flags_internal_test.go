package datastore

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/datastore"
)

// parsed returns the configuration and the warnings of a command line, without starting a member.
func parsed(t *testing.T, flags string) (cfg datastore.Config, warnings string) {
	t.Helper()
	var log strings.Builder
	app := &cli.App{Flags: serveFlags(), Action: func(c *cli.Context) (err error) {
		warnOfIgnoredFlags(c, slog.New(slog.NewTextHandler(&log, nil)))
		cfg, err = configOf(c)
		return err
	}}
	checktest.NoError(t, app.Run(strings.Fields("datastore --data-dir "+t.TempDir()+" "+flags)))
	return cfg, log.String()
}

func TestIgnoredFlagsGetAWarning(t *testing.T) {
	for flags, want := range map[string]string{
		"--quota-bytes 9 --cert-file c --key-file k":                           "",
		"--endpoint postgres://db/a --endpoint-ca-file ca":                     "",
		"--listen-client unix:s --listen-client 127.0.0.1:1 --cert-file c":     "",
		"--endpoint postgres://db/a --quota-bytes 9 --initial-cluster n1=h:80": "--initial-cluster, --quota-bytes",
		"--endpoint-ca-file ca":                                                "add --endpoint",
		"--listen-client unix:s --trusted-ca-file ca":                          "a Unix socket has no TLS",
	} {
		if _, got := parsed(t, flags); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: warnings %q, want %q", flags, got, want)
		}
	}
}

func TestFlagsReachTheConfiguration(t *testing.T) {
	cfg, _ := parsed(t, "--heartbeat-interval 1s --election-timeout 6s --flush-interval 2s --quota-bytes 9 --degraded-reads-after 3s")
	if cfg.Heartbeat != time.Second || cfg.Election != 6*time.Second || cfg.FlushEvery != 2*time.Second ||
		cfg.QuotaBytes != 9 || cfg.DegradedAfter != 3*time.Second {
		t.Errorf("tuning: %+v", cfg)
	}
	cfg, _ = parsed(t, "--endpoint postgres://db/a --endpoint-ca-file ca --endpoint-cert-file cert --endpoint-key-file key")
	if cfg.CAFile != "ca" || cfg.CertFile != "cert" || cfg.KeyFile != "key" {
		t.Errorf("external database: %+v", cfg)
	}
	const cluster = "--initial-cluster default=127.0.0.1:2380 --initial-cluster-token "
	one, _ := parsed(t, cluster+"one")
	other, _ := parsed(t, cluster+"other")
	if one.Bootstrap.ClusterID == other.Bootstrap.ClusterID {
		t.Error("clusters with different tokens have the same ID")
	}
}
