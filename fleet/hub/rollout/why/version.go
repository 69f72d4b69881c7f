package why

import "github.com/atollhq/atoll/fleet/api"

// version names an app's content in a release. Another owner's release means nothing to the people who wrote the app,
// so the commit that brought the content takes its place.
func (f *facts) version(app, release string) string {
	brought := f.ledger.RolloutFor(release, app)
	if f.release == nil || brought == nil || brought.Spec.Release == release {
		return release
	}
	named, own := f.release(release), f.release(brought.Spec.Release)
	if named == nil || own == nil || named.Labels[api.LabelTeam] == own.Labels[api.LabelTeam] {
		return release
	}
	return own.Name + " (commit " + own.Spec.ShortCommit + ")"
}
