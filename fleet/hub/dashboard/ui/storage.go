package ui

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

func storageView(s *api.SiteStorage) *dashboard.Storage {
	if s == nil {
		return nil
	}
	out := &dashboard.Storage{Omitted: s.Omitted, Problem: strings.Join(s.Problems(), "; "), BackupSeconds: s.BackupSeconds}
	out.Volumes = []dashboard.Volume{} // a site may have only local claims
	for _, v := range s.Volumes {
		view := dashboard.Volume{Claim: v.Claim, State: v.State, Size: volumeSize(v.SizeBytes), LastBackup: timeView(v.LastBackup)}
		if v.UsedBytes > 0 {
			view.Used = volumeSize(v.UsedBytes)
		}
		for _, c := range v.Copies {
			view.Copies = append(view.Copies, dashboard.VolumeCopy(c))
		}
		out.Volumes = append(out.Volumes, view)
	}
	return out
}

// volumeSize writes "512Mi" or "1.5Gi", the form that the JSON of a site has.
func volumeSize(n int64) string {
	size, unit := float64(n), ""
	for _, next := range []string{"Ki", "Mi", "Gi", "Ti"} {
		if size >= 1024 {
			size, unit = size/1024, next
		}
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + unit
}

func volumeDown(s *api.SiteStorage) bool {
	return s != nil && slices.ContainsFunc(s.Volumes, func(v api.SiteVolume) bool { return v.State == dashboard.VolumeUnavailable })
}

func recoveryView(r *api.SiteRecovery) string {
	if r == nil {
		return ""
	}
	return r.Summary
}
