// Package cmdline declares the conventions that all commands share, in the full binary and in the fleet client.
//
// Commands take their common flags from this package, and Run applies the rules that urfave/cli cannot express.
// The tests in pkg/cli check every command of the tree against them.
package cmdline

import (
	"cmp"
	"context"

	"github.com/urfave/cli/v2"
)

// Run runs one command line, the binary's name first.
func Run(ctx context.Context, app *cli.App, args []string) error {
	// The library would run the command instead if the line contains "--", which is also how every long flag begins.
	if last := len(args) - 1; last > 0 && args[last] == "--generate-bash-completion" {
		complete(ctx, app, args[1:last])
		return nil
	}
	l := scan(app, args[1:])
	if err := cmp.Or(l.checkCommand(), l.joinSelectors(), l.checkOutput()); err != nil {
		return err
	}
	l.warnOfRepeatedSite(app.ErrWriter)
	l.warnOfStrayArguments(app.ErrWriter)
	l.warnOfIdleTimeout(app.ErrWriter)
	l.warnOfEarlyFlags(app.ErrWriter)
	return app.RunContext(ctx, append([]string{args[0]}, l.args()...))
}
