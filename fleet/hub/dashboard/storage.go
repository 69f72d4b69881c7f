package dashboard

import "time"

// Storage is a site's replicated volumes and their backups.
type Storage struct {
	Volumes []Volume `json:"volumes"`
	Omitted int      `json:"omitted,omitempty"`
	Problem string   `json:"problem,omitempty"`
	// BackupSeconds is the time between scheduled backups; 0 when the site makes none.
	BackupSeconds int64 `json:"backupSeconds,omitempty"`
}

// Volume is one replicated volume.
type Volume struct {
	Claim      string       `json:"claim"`
	State      string       `json:"state"`
	Size       string       `json:"size"`
	Used       string       `json:"used,omitempty"`
	Copies     []VolumeCopy `json:"copies"`
	LastBackup *time.Time   `json:"lastBackup,omitempty"`
}

// VolumeCopy is one node's copy of a Volume.
type VolumeCopy struct {
	Node  string `json:"node"`
	State string `json:"state"`
}

// VolumeUnavailable is the state of a volume that takes no writes.
const VolumeUnavailable = "unavailable"

// unavailable lists the claims whose volumes take no writes. s may be nil.
func (s *Storage) unavailable() (claims []string) {
	if s == nil {
		return nil
	}
	for _, v := range s.Volumes {
		if v.State == VolumeUnavailable {
			claims = append(claims, v.Claim)
		}
	}
	return claims
}
