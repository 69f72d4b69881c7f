package health

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

func TestWhichReplacedVolumesAreEmpty(t *testing.T) {
	local, blank := volumeapi.Volume{}, volumeapi.Volume{Created: time.Unix(2, 0)}
	restored := volumeapi.Volume{Created: blank.Created, Source: &volumeapi.Source{Kind: "backup"}}
	for _, row := range []struct {
		name       string
		was        claimVolume
		volume     string
		replicated volumeapi.Volume
		emptied    int64
	}{
		{"the first volume", claimVolume{}, "pvc-new", blank, 0},
		{"a claim created again", claimVolume{Volume: "pvc-old"}, "pvc-new", local, 9},
		{"the next check", claimVolume{"pvc-new", 2, 5}, "pvc-new", blank, 5},
		{"created again from a backup", claimVolume{Volume: "pvc-old"}, "pvc-new", restored, 0},
		{"migrated or bound by hand", claimVolume{Volume: "pvc-old"}, "other", blank, 0},
		{"a retained volume", claimVolume{Volume: "pvc-old"}, "pvc-old", local, 0},
		{"reset", claimVolume{"pvc-new", 1, 0}, "pvc-new", blank, 9},
		{"restored afterwards", claimVolume{"pvc-new", 1, 5}, "pvc-new", restored, 0},
		{"listed late", claimVolume{Volume: "pvc-new"}, "pvc-new", blank, 0},
	} {
		claim := &corev1.PersistentVolumeClaim{}
		claim.UID, claim.Spec.VolumeName = "new", row.volume
		if got := row.was.next(claim, row.replicated, time.Unix(9, 0)); got.Emptied != row.emptied {
			t.Errorf("%s: got %+v, want emptied at %d", row.name, got, row.emptied)
		}
	}
}
