package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/desired"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// How long a team's head that could not be released rests. Checking it takes the lock that all releases need.
const (
	retryTeamAfterError    = 15 * time.Second
	retryTeamAfterFindings = 15 * time.Minute
)

var teamsResource = kinds.Of[*api.Team]().Resource

// failedHead is a team's commit that could not be released on top of one of the platform's.
type failedHead struct {
	commit, path, platform string
	until                  time.Time
}

// released returns a source's commit in the newest release.
func (p *Publisher) released(sourceName string) string {
	for _, c := range p.commits {
		if c.Source == sourceName {
			return c.Commit
		}
	}
	if sourceName == objects.DefaultSource {
		return p.newestCommit()
	}
	return ""
}

// isReleased reports whether the newest release has a source's commit. A region's head is the composed commit itself.
func (p *Publisher) isReleased(src *api.Source, commit string) bool {
	if src.Spec.Suspend && source.IsArchive(commit) && p.newest != "" { // the new archive is not to be fetched yet
		return true
	}
	sameCommit := commit == p.released(src.Name) || (src.Name == objects.DefaultSource && commit == p.newestCommit())
	return sameCommit && source.PathOf(src) == p.releasedPath(src.Name)
}

func (p *Publisher) releasedPath(sourceName string) string {
	return source.ReleasedPath(p.annotations, sourceName)
}

// reconcileTeams releases the teams' heads that have no release. A team's failure goes into the status of its source,
// and holds up nobody else.
func (p *Publisher) reconcileTeams(ctx context.Context, tx *desired.Tx) {
	if p.cfg.Regions.Own != "" {
		return
	}
	for _, c := range p.commits {
		if c.Source == objects.DefaultSource {
			continue
		}
		src, err := p.cfg.Objects.Source(ctx, c.Source)
		if err != nil {
			continue // deleted: the team keeps its last commit, and the next release creates the source again
		}
		head, err := p.cfg.Repositories.Head(src)
		attempt, last := failedHead{commit: head, path: source.PathOf(src), platform: p.released(objects.DefaultSource)}, p.failed[src.Name]
		if (err == nil && (head == "" || p.isReleased(src, head))) ||
			(last.commit == head && last.path == attempt.path && last.platform == attempt.platform && time.Now().Before(last.until)) {
			continue
		}
		if err == nil {
			err = p.publish(ctx, tx, src, head)
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		rest := retryTeamAfterError
		if _, refused := errors.AsType[repo.Findings](err); refused {
			rest = retryTeamAfterFindings
		}
		attempt.until = time.Now().Add(rest)
		p.failed[src.Name] = attempt
		p.reportFailure(ctx, src, err)
		time.AfterFunc(rest, p.Wake)
	}
}

// writeTeams updates the Team objects to a release, and gives each team a source.
func (p *Publisher) writeTeams(ctx context.Context, rel *api.Release, fleet *repo.Fleet) error {
	if len(fleet.Teams) == 0 && p.noTeams {
		return nil
	}
	list, err := p.cfg.Objects.Resource(teamsResource).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the teams: %w", err)
	}
	var errs []error
	stored := map[string]*api.Team{}
	for i := range list.Items {
		t, err := kinds.Decode[api.Team](&list.Items[i])
		if err != nil {
			return err
		}
		if stored[t.Name] = t; fleet.Team(t.Name) == nil {
			p.cfg.Repositories.MarkNotReleased(t.Name)
			errs = append(errs, p.cfg.Objects.Resource(teamsResource).Delete(ctx, t.Name, metav1.DeleteOptions{}))
		}
	}
	sources, err := kinds.List[api.Source](ctx, p.cfg.Objects, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the sources: %w", err)
	}
	for _, t := range fleet.Teams {
		var status api.TeamStatus
		for _, app := range fleet.Apps {
			if app.Team == t {
				status.Apps = append(status.Apps, app.Name)
			}
		}
		if was := stored[t.Name]; was == nil || !objects.SameJSON(was.Spec, t.Spec) || !objects.SameJSON(was.Status, status) {
			errs = append(errs, p.writeTeam(ctx, t, status, was))
		}
		if p.cfg.Regions.Own == "" {
			errs = append(errs, p.writeTeamSource(ctx, t.Name, sources, rel))
		}
	}
	err = errors.Join(errs...)
	p.noTeams = len(fleet.Teams) == 0 && err == nil
	return err
}

// writeTeam replaces the whole object, so that nothing of a user's edit remains.
func (p *Publisher) writeTeam(ctx context.Context, t *repo.Team, status api.TeamStatus, was *api.Team) error {
	o := objects.New(api.GroupVersion.String(), "Team", t.Name, map[string]any{"spec": t.Spec, "status": status})
	var err error
	if was == nil {
		_, err = p.cfg.Objects.Resource(teamsResource).Create(ctx, o, metav1.CreateOptions{FieldManager: objects.FieldManager})
	} else {
		o.SetResourceVersion(was.ResourceVersion)
		_, err = p.cfg.Objects.Resource(teamsResource).Update(ctx, o, metav1.UpdateOptions{FieldManager: objects.FieldManager})
	}
	if err != nil {
		return fmt.Errorf("write team %s: %w", t.Name, err)
	}
	return nil
}

// teamSourceStatus always has a message, to clear that of a source which was not a team's before.
type teamSourceStatus struct {
	State   string `json:"state"`
	Message string `json:"message"`
	Commit  string `json:"commit,omitempty"`
	Release string `json:"release,omitempty"`
}

// writeTeamSource leaves the status alone while the team's commit stays the same, so that it names the release that the
// team's push made, and a failure stays visible.
func (p *Publisher) writeTeamSource(ctx context.Context, name string, sources []api.Source, rel *api.Release) error {
	src := &api.Source{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Source"},
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: api.SourceSpec{Type: "Hosted"},
	}
	if i := slices.IndexFunc(sources, func(s api.Source) bool { return s.Name == name }); i >= 0 {
		src = &sources[i]
	} else if err := errors.Join(p.cfg.Repositories.EnsureRepository(name), p.cfg.Objects.Create(ctx, objects.Sources, src)); err != nil {
		return fmt.Errorf("create the source of team %s: %w", name, err)
	}
	status := teamSourceStatus{State: "Ready", Commit: p.released(name)}
	if src.Status.Commit == status.Commit && (src.Status.State == "Ready" || src.Status.State == "Failed") {
		return nil
	}
	if status.Commit != "" {
		status.Release = rel.Name
	}
	return p.cfg.Objects.ApplyStatus(ctx, objects.Sources, name, writer, status)
}

// checkGuardApproved refuses the commit of a team whose guard app is still in its first waves. The team's apps would
// reach sites that lack the guard, and fail there.
func (p *Publisher) checkGuardApproved(ctx context.Context, name string) error {
	guard := team.GuardApp(name)
	rel, err := p.cfg.Objects.Release(ctx, cmp.Or(p.cfg.Controller.Ledger().Approved().ReleaseOf(guard), "none"))
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	if err == nil && slices.ContainsFunc(rel.Spec.Apps, func(a api.ReleaseApp) bool { return a.Name == guard }) {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the namespaces of team %s have not reached all sites yet", name),
		"push again once the platform's rollout of %s is done", guard)
}

// revocations names the hosts, ports and kinds that teams lose, because the platform's plan lists no team's objects.
func revocations(before, after *repo.Fleet) (warnings []string) {
	for _, was := range before.Teams {
		t := after.Team(was.Name)
		if t == nil {
			continue
		}
		lost := slices.DeleteFunc(slices.Clone(was.Spec.Hosts), func(host string) bool {
			return slices.Contains(t.Spec.Hosts, host) || team.HasHost(&t.Team, host)
		})
		for _, port := range was.Spec.Ports {
			if !slices.Contains(t.Spec.Ports, port) {
				lost = append(lost, fmt.Sprint("port ", port))
			}
		}
		if len(lost) > 0 {
			warnings = append(warnings, fmt.Sprintf("team %s loses %s: sites delete any Ingress, route or Service that its remaining grants do not cover",
				t.Name, prose.List(lost)))
		}
		lost = slices.DeleteFunc(slices.Clone(was.Spec.Kinds), func(kind string) bool { return slices.Contains(t.Spec.Kinds, kind) })
		if len(lost) > 0 {
			warnings = append(warnings, fmt.Sprintf("team %s loses %s: if the team has such objects, they stay, and their apps fail until it removes them",
				t.Name, prose.List(lost)))
		}
	}
	return warnings
}
