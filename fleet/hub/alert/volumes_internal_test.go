package alert

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

func TestEveryVolumeInTroubleIsNamed(t *testing.T) {
	var got []string
	for _, f := range appendVolumes(nil, &api.SiteStorage{Problem: "volume s/a is unavailable: why", Volumes: []api.SiteVolume{
		{Claim: "s/a", State: "unavailable", SizeBytes: 100},
		{Claim: "s/b", State: "degraded", SizeBytes: 100, UsedBytes: 94},
		{Claim: "s/c", State: "full", SizeBytes: 100, UsedBytes: 100, Shortage: "full: no inodes are left; delete files"},
		{Claim: "s/d", State: "healthy", SizeBytes: 100, UsedBytes: 89},
	}}) {
		got = append(got, fmt.Sprintf("%s|%s|%v|%s|%s", f.Type, f.Subject, f.Critical, f.Text, f.Remedy))
	}
	if want := []string{
		"VolumeDegraded||true|volume s/a is unavailable: why; volume s/b is degraded|",
		"DiskFilling|s/b|false|volume s/b is 94% full|",
		"DiskFilling|s/c|true|volume s/c is 100% full: no inodes are left|delete files",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
