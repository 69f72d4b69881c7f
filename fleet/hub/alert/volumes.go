package alert

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// causeVolume tells a full volume from a node's full disk.
const causeVolume = "volume"

func appendVolumes(found []Finding, storage *api.SiteStorage) []Finding {
	if storage == nil {
		return found
	}
	if f := degradedVolumes(storage); f.Text != "" {
		found = append(found, f)
	}
	for i := range storage.Volumes {
		v := &storage.Volumes[i]
		percent := v.UsedPercent()
		if percent < volumeapi.NearlyFullPercent {
			continue
		}
		shortage, remedy, _ := strings.Cut(v.Shortage, "; ")
		_, cause, _ := strings.Cut(shortage, ": ") // the percentage replaces "nearly full"
		found = append(found, Finding{
			Key: Key{Type: alertapi.DiskFilling, Subject: v.Claim}, Cause: causeVolume, Critical: percent >= volumeapi.CriticalPercent,
			Text: withCause(fmt.Sprintf("volume %s is %d%% full", v.Claim, percent), cause), Remedy: remedy,
		})
	}
	return found
}

// degradedVolumes makes one finding that names them all, because one lost node degrades every volume of a site.
func degradedVolumes(storage *api.SiteStorage) Finding {
	f := Finding{Key: Key{Type: alertapi.VolumeDegraded}, Delay: 2 * time.Minute}
	if !strings.HasPrefix(storage.Problem, backupProblem) {
		f.Text = storage.Problem
	}
	for i := range storage.Volumes {
		v := &storage.Volumes[i]
		if v.State == "unavailable" {
			f.Critical, f.Delay = true, 30*time.Second
		} else if v.State != "degraded" && v.Problem == "" {
			continue
		}
		text := "volume " + v.Claim + " is " + v.State
		if f.Text = cmp.Or(f.Text, text); !strings.HasPrefix(f.Text, text) {
			f.Text += "; " + text
		}
	}
	return f
}
