package cli

import (
	"fmt"
	"io"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/prose"
)

// printHubBackup says how old the hub's own backup is and what it lacks. b is nil if the hub does not tell.
func printHubBackup(w io.Writer, b *hubapi.HubBackup) {
	if b == nil {
		return
	}
	if !b.Scheduled {
		fmt.Fprintln(w, "hub backups: none are scheduled; start the hub with --hub-backup")
		return
	}
	line := "hub backups: "
	if b.Overdue {
		line += "OVERDUE, "
	}
	line += "every " + duration.HumanDuration(time.Duration(b.IntervalSeconds)*time.Second)
	switch {
	case b.Last.IsZero():
		line += ", none found yet"
	case slices.Contains(b.Omits, hubapi.OmitsSiteBackups):
		line += lastHubBackup(b)
	case b.SiteBackups.Equal(b.Last):
		line += lastHubBackup(b) + ", with the sites' backups"
	default:
		line += lastHubBackup(b) + "; the sites' backups are not copied yet (last copy: " + ago(b.SiteBackups) + ")"
	}
	fmt.Fprintln(w, line)
	if len(b.Omits) > 0 {
		fmt.Fprintln(w, "  not included:", prose.List(omittedParts(b.Omits)))
	}
	if b.SameDisk {
		fmt.Fprintln(w, "  the destination is on the hub's own disk, and would be lost with it")
	}
	if b.Problem != "" {
		fmt.Fprintln(w, "  FAILING:", b.Problem)
	}
	if b.Remedy != "" {
		fmt.Fprintln(w, "  try:", b.Remedy)
	}
}

func lastHubBackup(b *hubapi.HubBackup) string {
	return fmt.Sprintf(", %d kept, the last %s (%s)", b.Kept, ago(b.Last), prose.Bytes(b.SizeBytes))
}

func omittedParts(omits []string) []string {
	parts := slices.Clone(omits)
	for i, part := range parts {
		switch part {
		case hubapi.OmitsSiteBackups:
			parts[i] = "the sites' backups"
		case hubapi.OmitsImages:
			parts[i] = "the images"
		case hubapi.OmitsDatabase:
			parts[i] = "the PostgreSQL database with all sites and API objects"
		}
	}
	return parts
}
