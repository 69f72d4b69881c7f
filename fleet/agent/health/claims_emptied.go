package health

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/agent/records"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// claimsPrefix and an app's name are the key of a claimHistory.
	claimsPrefix                  = "claims/"
	claimsFormat versioned.Format = 1

	// annotationEmpty with the value "accepted" on a claim turns off the warning about an empty volume.
	annotationEmpty = "fleet.atoll.dev/empty-volume"
	// emptiedFor is how long that warning lasts: longer than a weekend.
	emptiedFor = 72 * time.Hour
)

// Volumes lists the replicated volumes, and is nil on a site that cannot have any.
type Volumes interface {
	List(ctx context.Context) ([]volumeapi.Volume, error)
}

// claimHistory has the last volume of each claim of an app. The record outlives the app, because a removal that is
// reverted is one way to lose the data.
type claimHistory struct {
	Claims map[string]claimVolume `json:"claims"`
}

// claimVolume identifies the data behind a claim. Times are in Unix seconds.
type claimVolume struct {
	Volume string `json:"volume"`
	// Created is set for a replicated volume, which keeps its name when it is reset or restored.
	Created int64 `json:"created,omitempty"`
	// Emptied is when the volume was found to be an empty replacement.
	Emptied int64 `json:"emptied,omitempty"`
}

// next returns the record of a claim as it is now. replicated is the zero value for other classes.
func (was claimVolume) next(claim *corev1.PersistentVolumeClaim, replicated volumeapi.Volume, now time.Time) claimVolume {
	is := claimVolume{Volume: claim.Spec.VolumeName, Created: max(0, replicated.Created.Unix())}
	var fresh bool
	switch {
	case was.Volume == "":
	case was.Volume != is.Volume:
		// A provisioner names a volume after its claim. Any other volume was retained, migrated or made by hand.
		fresh = is.Volume == "pvc-"+string(claim.UID) && claim.Spec.DataSource == nil && claim.Spec.DataSourceRef == nil
	case is.Created == 0 || is.Created == was.Created:
		return was
	default:
		fresh = was.Created != 0 || was.Emptied != 0
	}
	if fresh && replicated.Source == nil {
		is.Emptied = now.Unix()
	}
	return is
}

// emptiedClaims records the volumes of an app's claims, and returns a warning for each that was replaced by an empty one.
func emptiedClaims(ctx context.Context, kv records.KV, lister Volumes, app string, claims []*corev1.PersistentVolumeClaim) (warnings []string, err error) {
	history, revision, err := readClaimHistory(ctx, kv, app)
	var volumes []volumeapi.Volume
	if err == nil && lister != nil {
		volumes, err = lister.List(ctx)
	}
	if err != nil {
		return nil, err
	}
	next := map[string]claimVolume{}
	for _, claim := range claims {
		var replicated volumeapi.Volume
		if i := slices.IndexFunc(volumes, func(v volumeapi.Volume) bool { return v.ID == claim.Spec.VolumeName }); i >= 0 {
			replicated = volumes[i]
		}
		name := claim.Namespace + "/" + claim.Name
		next[name] = history.Claims[name].next(claim, replicated, time.Now())
		if at := time.Unix(next[name].Emptied, 0); next[name].Emptied != 0 && time.Since(at) < emptiedFor && claim.Annotations[annotationEmpty] != "accepted" {
			warnings = append(warnings, fmt.Sprintf("%s came back on an empty volume at %s; restore an earlier backup, or annotate the claim with %s=accepted",
				claimRef(claim), at.UTC().Format(time.RFC3339), annotationEmpty))
		}
	}
	for name, was := range history.Claims {
		if _, present := next[name]; !present && len(next) < 2*maxClaims {
			next[name] = was
		}
	}
	if maps.Equal(next, history.Claims) {
		return warnings, nil
	}
	data, err := claimsFormat.Marshal(claimHistory{next})
	if err == nil {
		_, err = kv.Put(ctx, claimsPrefix+app, data, revision) // after a conflict the next check reads again
	}
	return warnings, err
}

func readClaimHistory(ctx context.Context, kv records.KV, app string) (history claimHistory, revision int64, err error) {
	data, revision, err := kv.Get(ctx, claimsPrefix+app)
	if err == nil {
		err = claimsFormat.Check("the history of the claims of "+app, data)
	}
	if err != nil || json.Unmarshal(data, &history) != nil { // a missing or damaged record starts afresh
		return claimHistory{}, revision, err
	}
	return history, revision, nil
}
