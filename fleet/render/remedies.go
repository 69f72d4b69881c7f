package render

import (
	"regexp"
	"strings"

	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

var ownersCommand = regexp.MustCompile("`atoll fleet (lock|secret encrypt|secret recipient)( --team)?")

// forTeam adds --team to the commands of a remedy, which would otherwise look for fleet.yaml or use the platform's key.
// team is nil for the platform.
func forTeam(team *repo.Team, try string) string {
	if team == nil {
		return try
	}
	return ownersCommand.ReplaceAllStringFunc(try, func(command string) string {
		if strings.HasSuffix(command, "--team") {
			return command
		}
		return command + " --team " + team.Name
	})
}

func byPlatform(team *repo.Team, action string) string { return check.ByPlatform(team, action) }

// forSource replaces a remedy that works only on a file of the user's repository.
func (w *work) forSource(v *variant, f repo.Finding) repo.Finding {
	if f.Try == textfile.TryPointer && f.Key == "" && !fileExists(filesOf(w.fleet, v.app), f.File) {
		f.Try = "take the file out of Git LFS in the dependency or remote source, or copy that source into this repository with the file's content"
	}
	return f
}
