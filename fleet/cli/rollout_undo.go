package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
)

func undoOf(r *api.Rollout, to string) (hubapi.Steering, string, error) {
	note := ""
	if to == "" || to == r.Status.DefaultUndo() {
		to, note = r.Status.DefaultUndo(), undoNote(r)
	}
	if site := editedSite(r); site != "" && to != "" {
		said := "the edit of site " + site + " is withdrawn until the site's file changes again; revert the commit too"
		return hubapi.Steering{Undo: new(to)}, said, nil
	}
	if to == "" {
		return hubapi.Steering{}, "", remedy.Wrap(fmt.Errorf("no release was approved before %s, and there is no other healthy one to return to", r.Name),
			"stop it with `atoll fleet rollout hold %s` and push a fix, or send an earlier release to all sites with --to", r.Name)
	}
	if r.Status.Previous == "" && to == r.Status.UndoTarget {
		return hubapi.Steering{Undo: new(to)}, "sites roll back to " + to + note, nil
	}
	said := "all sites roll back to " + to + note
	if t := r.Status.Totals; r.Spec.Override || t.Staging+t.Staged+t.Postponed > 0 {
		said += "; a site that never ran it returns to what it ran before, until its window opens and its hold ends"
	}
	return hubapi.Steering{Undo: new(to)}, said, nil
}

// nameOwnVersion takes the default target's name out of what an undo says, if that release is another owner's. The
// hub's note then names the release that brought each app.
func nameOwnVersion(ctx context.Context, h *hubclient.Client, r *api.Rollout, target, said string) string {
	if target != r.Status.DefaultUndo() || r.Status.UndoNote == "" {
		return said
	}
	release, err := h.Release(ctx, target)
	if err != nil || release.Labels[api.LabelTeam] == r.Labels[api.LabelTeam] { // the name is then only less clear
		return said
	}
	return strings.Replace(said, " roll back to "+target, " roll back", 1)
}

// repairUndo has the sites that have rolled an undo back try it again, if a user repeats that undo. r is the rollout
// before the command. The result continues a sentence.
func repairUndo(ctx context.Context, s Streams, h *hubclient.Client, r *api.Rollout, undo hubapi.Steering) string {
	if r.Spec.Undo != *undo.Undo || r.Status.Totals.RolledBack == 0 {
		return ""
	}
	retried, err := h.Retry(ctx, r.Name, []string{api.RetryAll}, undo.Reason, s.Err)
	if err != nil {
		fmt.Fprintf(s.Err, "Warning: the sites that have rolled the undo back do not try it again: %v\n", err)
		return ""
	}
	return "; " + retryingSites(retried, api.RetryAll) + " will try the undo again"
}

// undoNote returns what the hub has to say about the default target, as the end of a sentence.
func undoNote(r *api.Rollout) string {
	if r.Status.UndoNote == "" {
		return ""
	}
	return "; " + r.Status.UndoNote
}
