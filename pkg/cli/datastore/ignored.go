package datastore

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// warnOfIgnoredFlags names the flags that have no effect with the others. They are not refused, because released
// versions started with them.
func warnOfIgnoredFlags(c *cli.Context, log *slog.Logger) {
	warn := func(cause, try string, names ...string) {
		names = slices.DeleteFunc(names, func(name string) bool { return !c.IsSet(name) })
		if len(names) > 0 {
			log.Warn("flags have no effect", "flags", "--"+strings.Join(names, ", --"), "cause", cause, "try", try)
		}
	}
	if c.String("endpoint") == "" {
		warn("the built-in datastore is used", "add --endpoint, or remove them", "endpoint-ca-file", "endpoint-cert-file", "endpoint-key-file")
	} else {
		warn("--endpoint replaces the built-in datastore", "remove them",
			"initial-cluster", "initial-cluster-token", "initial-cluster-state", "listen-peer", "advertise-peer",
			"peer-cert-file", "peer-key-file", "peer-trusted-ca-file",
			"heartbeat-interval", "election-timeout", "flush-interval", "progress-interval",
			"quota-bytes", "degraded-reads-after")
	}
	isTCP := func(address string) bool { return !strings.HasPrefix(address, "unix:") }
	if !slices.ContainsFunc(c.StringSlice("listen-client"), isTCP) {
		warn("a Unix socket has no TLS", "add a TCP address to --listen-client, or remove them", "cert-file", "key-file", "trusted-ca-file")
	}
}
