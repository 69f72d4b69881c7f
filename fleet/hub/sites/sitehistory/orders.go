package sitehistory

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/contract/backup/command"
)

// phrases has the audit events that belong on a site's timeline. Every viewer of the site reads them, so they name no
// other site and quote no request.
var phrases = map[string]string{
	"site.create": "added to the fleet", "site.update": "labels or settings changed", "site.enrol": "enrolled",
	"site.approve": "enrolment approved", "site.revoke": "revoked",
	"site.restore": "restore ordered", "site.restore.cancel": "restore cancelled",
	"site.failover": "failover ordered", "site.failover.cancel": "failover cancelled",
	"site.failback": "failback ordered", "site.failback.cancel": "failback cancelled",
	"site.rekey": "rekey ordered", "site.rekey.done": "rekey finished",
	"site.move": "move to another hub ordered", "site.move.cancel": "move cancelled", "site.move.accept": "moved here from another hub",
	"site.backups.delete": "backups deleted", "site.unlock": "disk unlocked", "node.retire": "retired", "spare.approve": "spare approved",
}

// sessionPhrases has the kinds of the event session.open. Tunnels change nothing, and a program may open many.
var sessionPhrases = map[string]string{"shell": "shell opened", "reboot": "reboot ordered", "recover": "quorum recovery ordered"}

// backupPhrase describes a session that changes a site's backups or claims, and ends with what has become of the order.
// The session has checked the names.
func backupPhrase(fact map[string]string, outcome string) string {
	from := "the newest backup"
	if fact["backup"] != "" {
		from = "backup " + fact["backup"]
	}
	switch fact["operation"] {
	case command.Now:
		return "backup" + outcome
	case command.Replace:
		return "restore of claim " + fact["claim"] + " from " + from + outcome
	case command.Restore:
		return "restore of claim " + fact["claim"] + " from " + from + " into the new claim " + fact["to"] + outcome
	case command.Undo:
		return "undo of the restore of claim " + fact["claim"] + outcome
	case command.Discard:
		return "deletion of the former content of claim " + fact["claim"] + outcome
	}
	return ""
}

// Audited is an auth.Recorder.
func (s *Service) Audited(event, user string, facts ...any) {
	text, listed := phrases[event]
	if !listed && event != "session.open" && event != "session.close" {
		return
	}
	fact := map[string]string{}
	for i := 0; i+1 < len(facts); i += 2 {
		fact[fmt.Sprint(facts[i])] = fmt.Sprint(facts[i+1])
	}
	switch {
	case event == "session.open":
		text = cmp.Or(sessionPhrases[fact["kind"]], backupPhrase(fact, " ordered"))
	case event == "session.close" && fact["failed"] == "true":
		text = backupPhrase(fact, " has failed")
	}
	if text == "" || fact["site"] == "" || fact["dryRun"] == "true" || fact["begin"] == "false" {
		return
	}
	if fact["node"] != "" {
		text = "node " + fact["node"] + ": " + text
	}
	if fact["reason"] != "" {
		text += ": " + fact["reason"]
	}
	if strings.HasPrefix(user, "system:site:") {
		user = ""
	}
	s.Add(fact["site"], wire.Event{Time: time.Now(), Kind: timeline.Operation, Subject: fact["node"], Text: text, By: user})
}
