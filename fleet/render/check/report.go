package check

import (
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// Reporter receives what the checks find.
type Reporter interface {
	Refuse(repo.Finding)
	HasRefused(repo.Finding) bool
	// Warn shows each text once.
	Warn(text string)
}

func (c *Commit) refuse(f repo.Finding) { c.Reporter.Refuse(f) }

// refuseOnce is for checks that see an object once for each group of sites.
func (c *Commit) refuseOnce(f repo.Finding) {
	if !c.Reporter.HasRefused(f) {
		c.refuse(f)
	}
}

func (c *Commit) warn(text string) { c.Reporter.Warn(text) }

func (c *Commit) warnOf(f repo.Finding) { c.warn(f.String()) }

// NamedFinding is Locate for a cause that the line in the file does not show. Its text always names the object.
func (o *Object) NamedFinding(at []string, text, try string) repo.Finding {
	f := o.Locate(at, text, try)
	if name := o.id().String() + ": "; !strings.HasPrefix(f.Text, name) {
		f.Text = name + f.Text
	}
	return f
}

// ByPlatform words an action that only the platform can take. team is nil for the platform.
func ByPlatform(team *repo.Team, action string) string {
	if team == nil {
		return action
	}
	return "ask the platform team to " + action
}

// some names the first few sites of a list.
func some(names []string) string { return prose.Some(names, 3) }
