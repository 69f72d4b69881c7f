package cli

import (
	"log/slog"

	"github.com/urfave/cli/v2"
)

// warnOfReplicaFlags warns a user who means to run replicas that this hub runs alone. The flags are not refused,
// because released versions started with them.
func warnOfReplicaFlags(c *cli.Context, log *slog.Logger) {
	if c.String("datastore") != "" && c.String("secret-file") != "" {
		return
	}
	for _, name := range []string{"secret-file", "peer-url"} {
		if c.String(name) != "" {
			log.Warn("a flag for replicas has no effect, because this hub runs alone", "flag", "--"+name,
				"try", "give every replica both --datastore and --secret-file, or remove the flag")
		}
	}
}
