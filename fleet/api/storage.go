package api

import (
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// SiteStorage is a site's replicated volumes and their backups, as last reported.
// +k8s:openapi-gen=true
type SiteStorage struct {
	// Volumes are the volumes that claims are bound to, at most 64.
	Volumes []SiteVolume `json:"volumes,omitempty"`
	// Omitted counts the volumes that are not listed.
	Omitted int `json:"omitted,omitempty"`
	// Problem is the most pressing one, of a volume or of the backups.
	Problem string `json:"problem,omitempty"`
	// BackupSeconds is the time between scheduled backups; 0 when the site makes none.
	BackupSeconds int64 `json:"backupSeconds,omitempty"`
	// BackupsAtHub is set if the site's backups go to the hub. Older sites do not report it.
	BackupsAtHub bool `json:"backupsAtHub,omitempty"`
	// LocalClaims are neither replicated nor expendable, so no backup has their data. Older sites do not report them.
	LocalClaims []string `json:"localClaims,omitempty"`
}

// Lacks lists the claims whose data is needed and in no backup: the local ones, and the volumes that are unsaved.
func (s *SiteStorage) Lacks(unsaved func(SiteVolume) bool) []string {
	claims := slices.Clone(s.LocalClaims)
	for _, v := range s.Volumes {
		if !v.Expendable && unsaved(v) {
			claims = append(claims, v.Claim)
		}
	}
	return claims
}

// SiteVolume is one replicated volume.
// +k8s:openapi-gen=true
type SiteVolume struct {
	// Claim is NAMESPACE/NAME.
	Claim string `json:"claim"`
	// State is healthy, full, degraded, filling or unavailable.
	State string `json:"state"`
	// SizeBytes is the volume's capacity.
	SizeBytes int64 `json:"sizeBytes"`
	// UsedBytes is the used share of the capacity: that of the blocks or the inodes, whichever is higher.
	UsedBytes int64 `json:"usedBytes,omitempty"`
	// Copies are the volume's copies, one per node.
	Copies []SiteVolumeCopy `json:"copies,omitempty"`
	// LastBackup is when the newest complete off-site backup was taken.
	LastBackup *metav1.Time `json:"lastBackup,omitempty"`
	// MissingBackup is the time of a newer backup that the site reports and the hub does not have.
	MissingBackup *metav1.Time `json:"missingBackup,omitempty"`
	// Problem says what is wrong with the copies or the file system, and what to do.
	Problem string `json:"problem,omitempty"`
	// Shortage says what the volume is running out of, and what to do.
	Shortage string `json:"shortage,omitempty"`
	// Expendable is set if the claim's data may be lost.
	Expendable bool `json:"expendable,omitempty"`
}

// UsedPercent is how full the volume is. It rounds, because a site cuts the share to whole bytes.
func (v *SiteVolume) UsedPercent() int {
	return int(min(100, 100*float64(v.UsedBytes)/float64(max(v.SizeBytes, 1))+0.5))
}

// SiteVolumeCopy is one node's copy of a volume.
// +k8s:openapi-gen=true
type SiteVolumeCopy struct {
	// Node holds the copy.
	Node string `json:"node"`
	// State is current, syncing, stale or unreachable.
	State string `json:"state"`
}

// SiteRecovery is a site's part in restores, failovers and failbacks that are under way or in force.
// +k8s:openapi-gen=true
type SiteRecovery struct {
	// Summary says that part in words.
	Summary string `json:"summary,omitempty"`
	// Stopped is set while the site's own apps are not to run there. Rollouts pass over the site.
	Stopped bool `json:"stopped,omitempty"`
	// Guests are the sites whose apps this site runs or is about to run.
	Guests []string `json:"guests,omitempty"`
	// Sources are the sites whose backups this site may read.
	Sources []string `json:"sources,omitempty"`
}

// MayRead reports whether the site may read the backups of another. r may be nil.
func (r *SiteRecovery) MayRead(site string) bool { return r != nil && slices.Contains(r.Sources, site) }

// AppsStopped reports whether the site's own apps are not to run there. r may be nil.
func (r *SiteRecovery) AppsStopped() bool { return r != nil && r.Stopped }

// HasOrders is Welcome.Orders for a site that has accepted a generation. A site that had volumes and comes back with
// nothing is asked too, so that it does not start its apps on empty ones. So is one whose backup the hub lacks.
func (s *SiteStatus) HasOrders(accepted int64) bool {
	return s.Recovery != nil || (accepted == 0 && s.Storage != nil) || !s.Storage.MissingBackup().IsZero()
}

// TakeStorage updates Storage from a report.
func (s *SiteStatus) TakeStorage(r *wire.Report) {
	switch reported := r.Storage; {
	case reported == nil && !r.All:
	case reported == nil || reported.Empty():
		s.Storage = nil
	default:
		before := s.Storage
		s.Storage = &SiteStorage{
			Omitted: reported.Omitted, Problem: reported.Problem, BackupSeconds: reported.BackupSeconds, BackupsAtHub: reported.BackupsAtHub,
			LocalClaims: slices.Clone(reported.LocalClaims),
		}
		for _, v := range reported.Volumes {
			s.Storage.Volumes = append(s.Storage.Volumes, siteVolume(v))
		}
		s.Storage.keepMissing(before)
	}
}

func siteVolume(v wire.Volume) SiteVolume {
	out := SiteVolume{Claim: v.Claim, State: v.State, SizeBytes: v.SizeBytes, UsedBytes: v.UsedBytes, Problem: v.Problem, Shortage: v.Shortage}
	out.Expendable = v.Expendable
	for _, c := range v.Copies {
		out.Copies = append(out.Copies, SiteVolumeCopy(c))
	}
	if !v.LastBackup.IsZero() {
		out.LastBackup = &metav1.Time{Time: v.LastBackup.UTC().Truncate(time.Second)}
	}
	return out
}

// StorageProblem returns what is wrong with the site's volumes or backups, or "".
func (s *SiteStatus) StorageProblem() string {
	if s.Storage == nil {
		return ""
	}
	return s.Storage.Problem
}

// Problems returns Problem and the problems of all other volumes, each with its volume's name.
func (s *SiteStorage) Problems() (all []string) {
	if s.Problem != "" {
		all = append(all, s.Problem)
	}
	for _, v := range s.Volumes {
		if v.Problem != "" && v.Problem != s.Problem {
			all = append(all, v.Problem)
		}
		if v.Shortage != "" {
			all = append(all, "volume "+v.Claim+" is "+v.Shortage)
		}
	}
	if len(s.LocalClaims) > 0 {
		all = append(all, "local claims are in no backup: "+strings.Join(s.LocalClaims, ", ")+
			"; move each with `atoll volume migrate`, or annotate it with fleet.atoll.dev/local-data=accepted if its data may be lost")
	}
	return all
}

// Names under which the API's description lists the types.
func (SiteStorage) OpenAPIModelName() string    { return modelPrefix + "SiteStorage" }
func (SiteVolume) OpenAPIModelName() string     { return modelPrefix + "SiteVolume" }
func (SiteVolumeCopy) OpenAPIModelName() string { return modelPrefix + "SiteVolumeCopy" }
func (SiteRecovery) OpenAPIModelName() string   { return modelPrefix + "SiteRecovery" }
