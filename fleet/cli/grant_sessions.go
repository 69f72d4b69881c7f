package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func sessionsFlag() cli.Flag {
	return &cli.StringFlag{Name: "sessions", Usage: "further `RIGHTS` of the grant, separated by commas: shell, tunnel, reboot, recover, restore, replay"}
}

// addSessions adds the rights of --sessions to a grant. The grant gets a name of its own, so that it does not replace
// the subject's grant of the same role at other sites.
func addSessions(c *cli.Context, g *api.Grant) error {
	if !c.IsSet("sessions") {
		return nil
	}
	role, _ := access.ParseRole(g.Spec.Role)
	for right := range strings.SplitSeq(c.String("sessions"), ",") {
		right = strings.TrimSpace(right)
		switch needed, ok := access.SessionRole(right); {
		case !ok:
			return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no right %q", right), "use --sessions with shell, tunnel, reboot, recover, restore or replay"))
		case role < needed:
			return argument.Wrong(remedy.Wrap(fmt.Errorf("the right %s needs the role %s", right, needed), "use --role %s", needed))
		case !slices.Contains(g.Spec.Sessions, right):
			g.Spec.Sessions = append(g.Spec.Sessions, right)
		}
	}
	g.Name += "-sessions"
	// Administrators need a grant for sessions too, and would not expect it to take rights away.
	if c.Command.Name == "grant" && (role < access.Admin || g.Spec.Selector != nil) {
		fmt.Fprintln(c.App.ErrWriter, "Note: a user with any grant has only the roles and sites of their grants, whatever RBAC says.\n"+
			"      For an administrator without another grant, use --role admin and no --sites.")
	}
	return nil
}
