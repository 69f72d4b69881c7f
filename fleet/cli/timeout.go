package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

// warnOfTimeoutWithoutWait is for commands that wait only with --wait. Without the warning, a script that gives only
// --timeout would take the immediate exit code 0 for the outcome. Released versions accepted the flag alone.
func warnOfTimeoutWithoutWait(c *cli.Context, s Streams) {
	if c.IsSet("timeout") && !c.Bool("wait") {
		fmt.Fprintln(s.Err, "Warning: --timeout alone does not make the command wait; add --wait.")
	}
}
