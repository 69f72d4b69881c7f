package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/prose"
)

func ago(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return duration.HumanDuration(max(time.Since(t), 0)) + " ago"
}

func backupTime(t *metav1.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.Time
}

// backupColumn is the age of the oldest of a site's last backups, which is what the site would lose.
func backupColumn(s *api.SiteStorage) string {
	switch {
	case s == nil, len(s.Volumes)+len(s.LocalClaims) == 0:
		return ""
	case len(s.LocalClaims) > 0 && s.BackupSeconds == 0:
		return "off"
	case len(s.LocalClaims) > 0:
		return "incomplete"
	}
	oldest := slices.MinFunc(s.Volumes, func(a, b api.SiteVolume) int { return backupTime(a.LastBackup).Compare(backupTime(b.LastBackup)) })
	if oldest.LastBackup == nil && oldest.MissingBackup != nil {
		return "none"
	}
	if s.BackupSeconds == 0 && oldest.LastBackup == nil {
		return "off"
	}
	return ago(backupTime(oldest.LastBackup))
}

// siteMessage puts a recovery first, because it explains whatever else the site reports.
func siteMessage(st *api.SiteStatus) string {
	if refusal := st.Refused(time.Now()); refusal != nil && st.Recovery == nil {
		return refusal.Text
	}
	if st.Recovery != nil && (st.Recovery.Stopped || st.Message == "") {
		return st.Recovery.Summary
	}
	if st.Adopted && st.Message == "" {
		return "adopted, agent " + st.Agent
	}
	return st.Headline(time.Now())
}

func printStorage(w io.Writer, st *api.SiteStatus) error {
	printNodeSettings(w, st.NodeSettings)
	if st.Recovery != nil {
		fmt.Fprintf(w, "\nRecovery: %s\n", st.Recovery.Summary)
	}
	s := st.Storage
	if s == nil {
		return nil
	}
	fmt.Fprintln(w)
	if st.Phase != api.PhaseConnected {
		fmt.Fprintln(w, "Volumes as last reported:")
	}
	err := printTable(w, "CLAIM\tSTATE\tSIZE\tUSED\tCOPIES\tLAST BACKUP", s.Volumes, func(v api.SiteVolume) []any {
		var copies []string
		for _, c := range v.Copies {
			copies = append(copies, c.Node+" "+c.State)
		}
		last := ago(backupTime(v.LastBackup))
		if v.LastBackup == nil && v.MissingBackup != nil {
			last = "none"
		} else if v.MissingBackup != nil { // the hub cannot read whether the older backup has this volume
			last += " at best"
		}
		return []any{v.Claim, v.State, prose.Bytes(v.SizeBytes), fmt.Sprintf("%d%%", v.UsedPercent()),
			strings.Join(copies, ", "), last}
	})
	if err != nil {
		return err
	}
	if s.Omitted > 0 {
		fmt.Fprintf(w, "and %s\n", prose.Count(s.Omitted, "more volume"))
	}
	if s.BackupSeconds == 0 {
		fmt.Fprintln(w, "Backups are off: turn on spec.backups in the site's SiteSettings.")
	}
	for _, problem := range s.Problems() {
		fmt.Fprintf(w, "Problem: %s\n", problem)
	}
	if !s.MissingBackup().IsZero() && !strings.Contains(s.Problem, "the site makes a new one") { // another problem hides this one
		fmt.Fprintln(w, "Problem: the last backup is missing or damaged at the hub; `atoll fleet site backups check` gives the cause")
	}
	return nil
}
