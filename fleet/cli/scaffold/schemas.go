package scaffold

import (
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
)

func schemas() map[string]schema {
	return map[string]schema{"fleet": fleetSchema(), "app": appSchema(), "site": siteSchema(), "encrypted": encryptedSchema()}
}

func fleetSchema() schema {
	return object("The root file of an atoll fleet repository.", properties{
		"fleet":      oneOf("Version of the repository format.", 1),
		"kubernetes": matching(`Oldest Kubernetes version that any site runs, in quotes: "1.36".`, `^1\.[0-9]{1,3}$`),
		"namespace":  name("Default namespace of all apps."),
		"groups": mapOf("Named sets of sites, for targets, overlays and waves.", object("A group of sites.", properties{
			"sites":     selector(),
			"variables": variableValues(),
		}, "sites")),
		"todo":     todo(),
		"guards":   guards(),
		"strategy": strategy(),
		"windows":  mapOf("When sites may activate a release, in each site's own time zone.", windowRule("A window.", "from", "to")),
		"freezes":  mapOf("When sites may not activate a release, even inside a window.", windowRule("A freeze.")),
		"teams":    mapOf("Teams that push their own apps to /git/TEAM, with limited rights.", team()),
	}, "fleet")
}

func team() schema {
	return object("What a team may do.", properties{
		"namespaces": list("Namespaces that belong to this team alone.", name("")),
		"sites":      selector(),
		"quota":      mapOf("The ResourceQuota of each namespace, such as limits.memory: 2Gi.", typed("", "string", "number")),
		"hosts":      list("Names that the team's Ingresses and routes may serve. *.example.com allows all names below.", text("")),
		"ports":      list("Ports that the team's Services may publish.", integer("", 1, 65535)),
		"lan":        list("Addresses on the LAN that the team's pods may reach, such as 192.168.1.50:9100, a subnet or any.", text("")),
		"variables":  list("Variables of sites and groups that the team's apps may read.", text("")),
		"kinds":      list("Namespaced custom kinds that the team may use, such as servicemonitors.monitoring.coreos.com.", text("")),
	}, "namespaces")
}

func windowRule(description string, required ...string) schema {
	const clock, date = `^([01][0-9]|2[0-3]):[0-5][0-9]$`, `^[0-9]{4}-[0-9]{2}-[0-9]{2}$`
	return object(description, properties{
		"sites":       selector(),
		"group":       text("A group from fleet.yaml. Without sites or group, the rule is for all sites."),
		"apps":        list("Limits the rule to these apps: APP, TEAM/APP or TEAM/*. The default is all apps.", text("")),
		"exceptApps":  list("Apps that the rule does not apply to: APP, TEAM/APP or TEAM/*.", text("")),
		"days":        list("Days of the week on which it begins. The default is every day.", oneOf("", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")),
		"from":        matching("When it begins, as 02:00.", clock),
		"to":          matching("When it ends, as 05:00; on the next day unless that is after from.", clock),
		"firstDay":    matching("The first date on which it begins, as 2026-12-20.", date),
		"lastDay":     matching("The last date on which it begins.", date),
		"approvalTTL": duration("How long a site that is cut off may still activate a staged release. The default is 168h."),
	}, required...)
}

func siteSchema() schema {
	return orEmpty(object("One site. A file may hold several, separated by ---.", properties{
		"site":      name("Name of the site."),
		"labels":    mapOf("Labels that groups, targets, overlays and waves select by.", text("")),
		"variables": variableValues(),
		"timeZone":  text("IANA time zone, such as Europe/Rome."),
		"network": object("The site's uplink.", properties{
			"bytesPerSecond": integer("Bandwidth that the hub may use for this site. 0 is unlimited.", 0, 1<<40),
			"mayBeAwayFor":   duration("How long the site may be offline before it counts as lost. The default is 24h."),
		}),
	}, "site"))
}

func encryptedSchema() schema {
	return object("The values of one secret variable, as `atoll fleet secret import` writes them.", properties{
		"variable":  text("Name of the variable. APP.NAME sets it for one app only."),
		"encrypted": mapOf("Each site's value.", matching("", `^ENC\[atoll,`)),
	}, "variable")
}

func selector() schema {
	return text("Label selector in kubectl's syntax, such as region=south,format in (large,small).")
}

// withTarget adds the three ways to select sites.
func withTarget(keys properties) properties {
	keys["sites"] = selector()
	keys["group"] = text("A group from fleet.yaml.")
	keys["cohort"] = name("A Cohort object on the hub.")
	return keys
}

func variableValues() schema {
	return mapOf("Values for the variables that apps declare. APP.NAME sets a variable for one app only.", scalar(""))
}

func guards() schema {
	guarded := matching("", "^("+strings.Join(wire.GuardedKinds(), "|")+")(/.+)?$")
	return object("Limits on what a release may delete at a site.", properties{
		"keepOnRemoval":    boolean("Keep the app's objects when a site no longer gets the app."),
		"allowDelete":      list("Protected objects that a release may delete anyway: Kind, Kind/name or Kind/namespace/name.", guarded),
		"maxDeletePercent": integer("Hold a release that would delete more than this share of the app's objects.", 1, 100),
	})
}

func strategy() schema {
	return object("How releases reach sites. Without a strategy, a fleet of over 20 sites tries a few first.", properties{
		"waves": list("The waves, in order. The remaining sites form a final wave.", object("A wave.", withTarget(properties{
			"name":     name("Name shown in the plan, the CLI and the dashboard."),
			"percent":  integer("Share of the selected sites; without a selection, of all sites, earlier waves included.", 1, 100),
			"count":    integer("Number of sites in the wave.", 1, repo.MaxSites),
			"atOnce":   integer("How many sites of the wave change at a time.", 0, repo.MaxSites),
			"bake":     duration("How long the wave's sites must stay healthy before the next wave."),
			"approval": boolean("The next wave waits for `atoll fleet rollout promote`."),
		}))),
		"atOnce": integer("How many sites change at a time. 0 is unlimited.", 0, repo.MaxSites),
		"halt": object("When the rollout halts.", properties{
			"failedPercent": integer("Halt when this share of the sites that answered has failed.", 0, 100),
			"failures":      integer("Halt at this number of failed sites.", 0, repo.MaxSites),
			"minSites":      integer("How many sites must have answered before failedPercent applies.", 0, repo.MaxSites),
		}),
		"progressDeadline": duration("How long a site has to become healthy."),
		"overlap":          oneOf("replace: a push takes over from an unfinished rollout. queue: it waits until that rollout is done.", "replace", "queue"),
		"rollback":         oneOf("auto: a failing site rolls back by itself. hold: it keeps the failing release.", "auto", "hold"),
		"verdict":          oneOf("enforce: a release that stops the trade fails. ignore: the downtime is planned.", "enforce", "ignore"),
	})
}
