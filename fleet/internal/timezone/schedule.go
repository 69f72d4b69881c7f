package timezone

import (
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Missing reports whether an object is a CronJob, or SiteSettings with a cron schedule for backups, that names no zone.
func Missing(object wire.Manifest) bool {
	if spec := cronJobSpec(object); spec != nil {
		return spec["timeZone"] == nil && !strings.Contains(scheduleOf(spec), "TZ=")
	}
	schedule := scheduleOf(backupsOf(object))
	return schedule != "" && !strings.Contains(schedule, "TZ=") && !strings.HasPrefix(schedule, "@every")
}

// Set gives a zone to an object for which Missing is true.
func Set(object wire.Manifest, zone string) {
	if spec := cronJobSpec(object); spec != nil {
		spec["timeZone"] = zone
	} else if backups := backupsOf(object); backups != nil {
		backups["schedule"] = "CRON_TZ=" + zone + " " + scheduleOf(backups)
	}
}

func cronJobSpec(object wire.Manifest) wire.Manifest { return specOf(object, "batch/v1", "CronJob") }

func backupsOf(object wire.Manifest) wire.Manifest {
	backups, _ := specOf(object, "atoll.dev/v1", "SiteSettings")["backups"].(wire.Manifest)
	return backups
}

// specOf returns nil for an object of another kind.
func specOf(object wire.Manifest, apiVersion, kind string) wire.Manifest {
	if object["apiVersion"] != apiVersion || object["kind"] != kind {
		return nil
	}
	spec, _ := object["spec"].(wire.Manifest)
	return spec
}

func scheduleOf(parent wire.Manifest) string {
	text, _ := parent["schedule"].(string)
	return strings.TrimSpace(text)
}
