package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

var commitPattern = regexp.MustCompile(`^[0-9a-fA-F]{7,64}$`)

// searchedReleases bounds the search for a commit, which the hub may not have pulled yet. Most older rollouts have expired.
const searchedReleases = 100

// commitReport is what became of a commit.
type commitReport struct {
	Commit   string             `json:"commit"`
	Refused  *api.RefusedCommit `json:"refused,omitempty"`
	Release  string             `json:"release,omitempty"`
	Rollouts []rolloutDetails   `json:"rollouts"`
}

func showCommit(c *cli.Context, s Streams, h *hubclient.Client, commit string) error {
	search := commitSearch{hub: h, log: s.Err, commit: strings.ToLower(commit), wait: c.Bool("wait")}
	var names []string
	outcome := cmdline.WithinTimeout(c, func(ctx context.Context) error {
		err := pollHub(ctx, func() (hubapi.Status, error) { return search.read(ctx) }, search.judge)
		if err != nil {
			return err
		}
		names, err = rolloutsOfRelease(ctx, h, search.release)
		if err != nil || !search.wait {
			return err
		}
		goal := goalOf(c)
		goal.allApps = true
		return awaitRollouts(ctx, s.Err, goal, func() ([]*api.Rollout, error) { return readRollouts(ctx, h, names) })
	})
	if outcome != nil && !errors.Is(outcome, term.ErrProblems) {
		return outcome
	}
	rollouts, err := readRollouts(c.Context, h, names)
	if err != nil {
		return err
	}
	report := commitReport{Commit: search.commit, Refused: search.refused, Rollouts: []rolloutDetails{}}
	if search.release != nil {
		report.Release = search.release.Name
	}
	for _, r := range rollouts {
		report.Rollouts = append(report.Rollouts, readRolloutDetails(c.Context, s.Err, h, r))
	}
	return cmp.Or(printAs(s, c.String("output"), report, report.print), outcome)
}

func (r commitReport) print(w io.Writer) error {
	commit := prose.ShortCommit(r.Commit)
	switch {
	case r.Refused != nil && strings.HasPrefix(r.Refused.Commit, r.Commit):
		fmt.Fprintf(w, "the hub refused commit %s:\n%s\n", commit, r.Refused.Reason)
	case r.Refused != nil:
		fmt.Fprintf(w, "commit %s arrived with %s, which the hub refused:\n%s\n", commit, prose.ShortCommit(r.Refused.Commit), r.Refused.Reason)
	case len(r.Rollouts) == 0:
		fmt.Fprintf(w, "commit %s is in release %s, which has nothing to roll out\n", commit, r.Release)
	default:
		fmt.Fprintf(w, "commit %s is in release %s\n", commit, r.Release)
	}
	for _, d := range r.Rollouts {
		fmt.Fprintln(w)
		err := d.print(w)
		if err != nil {
			return err
		}
	}
	return nil
}

// commitSearch looks for a commit's release or refusal.
type commitSearch struct {
	hub    *hubclient.Client
	log    io.Writer
	commit string
	wait   bool

	newest   string // when releases were read
	releases []api.Release
	shown    string

	release *api.Release
	refused *api.RefusedCommit
}

func (s *commitSearch) read(ctx context.Context) (hubapi.Status, error) {
	st, err := s.hub.Status(ctx)
	if err != nil || st.Newest == s.newest {
		return st, err
	}
	releases, _, err := s.hub.LastReleases(ctx, searchedReleases, "")
	if err == nil {
		s.newest, s.releases = st.Newest, releases
	}
	return st, err
}

func (s *commitSearch) judge(st hubapi.Status) (done bool, err error) {
	s.release, err = releaseOfCommit(s.releases, s.commit)
	if err != nil {
		return false, err
	}
	if s.release != nil {
		// A team lists only its own releases, however old, and an expired rollout must not pass for no change.
		var newest int64
		_, _ = fmt.Sscanf(st.Newest, "r-%d", &newest) // 0 while there is none
		if s.release.Spec.Number <= newest-searchedReleases {
			return false, errOldCommit(s.commit)
		}
		return s.release.Spec.Number < newest || (s.release.Name == st.Newest && !st.Drafting), nil
	}
	missing := fmt.Sprintf("commit %s is in none of the last %d releases", prose.ShortCommit(s.commit), searchedReleases)
	text := missing + ": waiting for the hub to get it\n"
	for _, p := range st.Sources {
		if p.Refused != nil && len(withPrefix(s.commit, append([]string{p.Refused.Commit}, p.Refused.Ancestors...))) > 0 {
			s.refused = p.Refused
			return false, term.ErrProblems
		}
		text += sourceLine(p) + "\n"
	}
	if !s.wait {
		return false, remedy.Wrap(errors.New(missing), "add --wait if the hub has yet to pull it")
	}
	if text != s.shown {
		s.shown = text
		fmt.Fprint(s.log, text)
	}
	return false, nil
}

func errOldCommit(commit string) error {
	return remedy.Wrap(fmt.Errorf("commit %s is older than the last %d releases", prose.ShortCommit(commit), searchedReleases),
		"name its rollout: atoll fleet rollout list")
}

// releaseOfCommit returns the release that last brought a commit, or nil. releases are in order, oldest first. With
// teams, a commit stays in every release until its owner pushes again.
func releaseOfCommit(releases []api.Release, commit string) (found *api.Release, err error) {
	matches, had := map[string]bool{}, false
	for i := range releases {
		spec := &releases[i].Spec
		hashes := append([]string{spec.Commit}, spec.Ancestors...)
		own := len(withPrefix(commit, hashes)) > 0
		for _, c := range spec.Commits {
			hashes = append(hashes, c.Commit)
		}
		hashes = withPrefix(commit, hashes)
		for _, hash := range hashes {
			matches[hash] = true
			// A region's release can bring the commits of several owners, and ShortCommit names one of them.
			if own || strings.HasPrefix(hash, spec.ShortCommit) || (i > 0 && !had) {
				found = &releases[i]
			}
		}
		had = len(hashes) > 0
	}
	switch {
	case len(matches) > 1:
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%d commits begin with %s", len(matches), commit), "give the whole hash"))
	case len(matches) == 1 && found == nil:
		return nil, errOldCommit(commit)
	}
	return found, nil
}

func withPrefix(prefix string, hashes []string) []string {
	return slices.DeleteFunc(slices.Clone(hashes), func(hash string) bool { return !strings.HasPrefix(hash, prefix) })
}

// rolloutsOfRelease names the rollouts that a release has changes in.
func rolloutsOfRelease(ctx context.Context, h *hubclient.Client, release *api.Release) (names []string, err error) {
	all, err := h.Rollouts(ctx, hubapi.LabelRelease+"="+release.Name+hubapi.NotEmpty)
	for i := range all {
		names = append(names, all[i].Name)
	}
	if err != nil || len(all) > 0 || release.Labels[api.LabelTeam] != "" {
		return names, err
	}
	return siteEditOf(ctx, h, release.Name)
}

// siteEditOf returns the rollout without apps that assesses the edit of one site, if the release is such an edit.
func siteEditOf(ctx context.Context, h *hubclient.Client, release string) (names []string, err error) {
	empty, err := h.Rollouts(ctx, hubapi.LabelEmptyRelease+"="+release)
	for i := range empty {
		if editedSite(&empty[i]) != "" {
			names = append(names, empty[i].Name)
		}
	}
	return names, err
}
