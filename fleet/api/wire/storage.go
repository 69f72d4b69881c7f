package wire

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Limits of a Storage. A site with more volumes lists those with a problem first and counts the rest.
const (
	MaxVolumes = 64
	MaxCopies  = 8
)

// Storage is a site's claims and their backups. A site without data never sends one.
type Storage struct {
	Volumes []Volume `json:"volumes,omitempty"`
	Omitted int      `json:"omitted,omitempty"`
	// Problem is the most pressing one, of a volume or of the backups, with its remedy.
	Problem string `json:"problem,omitempty"`
	// BackupSeconds is the time between scheduled backups; 0 when the site makes none.
	BackupSeconds int64 `json:"backupSeconds,omitempty"`
	// BackupsAtHub is set if the hub is the destination, and can verify Volume.LastBackup.
	BackupsAtHub bool `json:"backupsAtHub,omitempty"`
	// LocalClaims are neither replicated nor expendable, so no backup has their data. At most MaxVolumes are listed.
	LocalClaims []string `json:"localClaims,omitempty"`
}

// Empty reports whether the site has no claim to report.
func (s *Storage) Empty() bool { return len(s.Volumes)+len(s.LocalClaims) == 0 }

// Volume is one replicated volume. States are those of `atoll volume list`; a hub passes on the ones it does not know.
type Volume struct {
	Claim      string       `json:"claim"` // NAMESPACE/NAME
	State      string       `json:"state"`
	SizeBytes  int64        `json:"sizeBytes"`
	UsedBytes  int64        `json:"usedBytes,omitempty"` // the share that df shows, applied to the size
	Copies     []VolumeCopy `json:"copies,omitempty"`
	LastBackup time.Time    `json:"lastBackup,omitzero"`
	// Problem says what is wrong with the copies or the file system, and what to do.
	Problem string `json:"problem,omitempty"`
	// Shortage says what the volume is running out of, as "[nearly ]full: CAUSE; REMEDY".
	Shortage string `json:"shortage,omitempty"`
	// Expendable is set if the claim's data may be lost.
	Expendable bool `json:"expendable,omitempty"`
}

// VolumeCopy is one node's copy of a Volume.
type VolumeCopy struct {
	Node  string `json:"node"`
	State string `json:"state"`
}

// check bounds the storage and cuts its texts to size. s may be nil.
func (s *Storage) check() error {
	if s == nil {
		return nil
	}
	if len(s.Volumes) > MaxVolumes || s.Omitted < 0 || s.BackupSeconds < 0 {
		return errors.New("report: invalid list of volumes")
	}
	s.Problem, s.LocalClaims = OneLine(s.Problem), cleanClaims(s.LocalClaims)
	for i := range s.Volumes {
		v := &s.Volumes[i]
		v.Claim, v.State = OneLine(v.Claim), clip(OneLine(v.State))
		v.Problem, v.Shortage = OneLine(v.Problem), OneLine(v.Shortage)
		if v.SizeBytes < 0 || v.UsedBytes < 0 || len(v.Copies) > MaxCopies {
			return fmt.Errorf("report: invalid volume %q", clip(v.Claim))
		}
		for j, c := range v.Copies {
			v.Copies[j] = VolumeCopy{clip(OneLine(c.Node)), clip(OneLine(c.State))}
		}
	}
	return nil
}

// ValidClaim reports whether text is NAMESPACE/NAME. Such a text is safe in a command that a person pastes.
func ValidClaim(text string) bool {
	namespace, name, _ := strings.Cut(text, "/")
	const alphabet = "abcdefghijklmnopqrstuvwxyz0123456789-."
	return namespace != "" && name != "" && len(namespace) <= 63 && len(name) <= 253 && strings.Trim(namespace+name, alphabet) == ""
}

func cleanClaims(claims []string) []string {
	return slices.DeleteFunc(claims[:min(len(claims), MaxVolumes)], func(claim string) bool { return !ValidClaim(claim) })
}
