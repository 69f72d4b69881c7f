package api

import (
	"cmp"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// missingProblem begins as a site's own problems with backups do, which is how alerts recognise those.
const missingProblem = "backups: the hub lacks the site's last backup; the site makes a new one when it is connected"

// MissingBackup returns the time of the newest backup that the site reports and the hub lacks, or the zero time.
// s may be nil.
func (s *SiteStorage) MissingBackup() (newest time.Time) {
	if s == nil {
		return newest
	}
	for _, v := range s.Volumes {
		if v.MissingBackup != nil && v.MissingBackup.After(newest) {
			newest = v.MissingBackup.Time
		}
	}
	return newest
}

// ConfirmBackups corrects what the site reports by the newest backup that the hub stores; zero stands for none. Both
// times are by the site's clock.
func (s *SiteStatus) ConfirmBackups(stored time.Time) {
	if s.Storage == nil || !s.Storage.BackupsAtHub {
		return
	}
	for i := range s.Storage.Volumes {
		v := &s.Storage.Volumes[i]
		v.LastBackup, v.MissingBackup = cmp.Or(v.MissingBackup, v.LastBackup), nil
		if v.LastBackup != nil && v.LastBackup.After(stored) {
			v.MissingBackup, v.LastBackup = v.LastBackup, nil
			if !stored.IsZero() {
				v.LastBackup = &metav1.Time{Time: stored.UTC().Truncate(time.Second)}
			}
		}
	}
	s.Storage.noteMissing()
	onlyWarns := s.Apps.Warned > 0 && s.Apps.Ready == s.Apps.Total
	if s.Message == "" || s.Message == missingProblem || (onlyWarns && s.Storage.Problem != "") {
		s.Message = s.Storage.Problem
	}
}

// keepMissing distrusts a new report on backups that were missing, until ConfirmBackups has seen them.
func (s *SiteStorage) keepMissing(before *SiteStorage) {
	if !s.BackupsAtHub || before.MissingBackup().IsZero() {
		return
	}
	for i := range s.Volumes {
		v := &s.Volumes[i]
		j := slices.IndexFunc(before.Volumes, func(b SiteVolume) bool { return b.Claim == v.Claim && b.MissingBackup != nil })
		if j >= 0 && v.LastBackup != nil {
			v.MissingBackup, v.LastBackup = v.LastBackup, before.Volumes[j].LastBackup
		}
	}
	s.noteMissing()
}

func (s *SiteStorage) noteMissing() {
	if s.Problem == missingProblem {
		s.Problem = ""
	}
	if !s.MissingBackup().IsZero() {
		s.Problem = cmp.Or(s.Problem, missingProblem)
	}
}
