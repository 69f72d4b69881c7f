package ui

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/internal/prose"
)

func storageView(s *api.SiteStorage) *dashboard.Storage {
	if s == nil {
		return nil
	}
	out := &dashboard.Storage{Omitted: s.Omitted, Problem: strings.Join(s.Problems(), "; "), BackupSeconds: s.BackupSeconds}
	for _, v := range s.Volumes {
		view := dashboard.Volume{Claim: v.Claim, State: v.State, Size: prose.Bytes(v.SizeBytes), LastBackup: timeView(v.LastBackup)}
		if v.UsedBytes > 0 {
			view.Used = prose.Bytes(v.UsedBytes)
		}
		for _, c := range v.Copies {
			view.Copies = append(view.Copies, dashboard.VolumeCopy(c))
		}
		out.Volumes = append(out.Volumes, view)
	}
	return out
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
