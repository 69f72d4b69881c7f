package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// Whoever may clone reads every commit of every ref, so each new commit is checked for the secrets that it adds.

const (
	maxLeaksShown = 10
	// maxLeaks bounds the memory of a push with nothing but secrets. It is refused for the first of them.
	maxLeaks = 10_000
)

// leak is a secret that a commit adds.
type leak struct {
	render.ClearSecret
	commit string
}

// leaksError refuses an update.
type leaksError struct {
	leaks []leak // the oldest first
}

func (e leaksError) Error() string {
	lines := []string{fmt.Sprintf("commit %s adds a secret in clear text, which everybody who may clone would read", prose.ShortCommit(e.leaks[0].commit))}
	for _, l := range e.leaks[:min(len(e.leaks), maxLeaksShown)] {
		lines = append(lines, fmt.Sprintf("  %s %s", prose.ShortCommit(l.commit), l.Finding))
	}
	if more := len(e.leaks) - maxLeaksShown; more > 0 {
		lines = append(lines, fmt.Sprintf("  and %d more", more))
	}
	return strings.Join(lines, "\n")
}

// refuseSecrets checks what a push or a pull brings. rendered tells the updates whose newest commit gets all checks.
func (s *Sources) refuseSecrets(ctx context.Context, source *api.Source, push git.Push, tree func(string) (fs.FS, error), rendered func(git.Update) bool) error {
	if ctx.Value(fromParentKey{}) != nil { // the parent has the commits, and a region must follow it
		return nil
	}
	updates := slices.Clone(push.Updates)
	if i := slices.IndexFunc(updates, rendered); i > 0 { // it judges the commits that other refs share with it
		updates[0], updates[i] = updates[i], updates[0]
	}
	seen := map[string]bool{}
	for _, u := range updates {
		h := history{dir: PathOf(source), tree: tree, rendered: rendered(u), inHead: map[string]bool{}, files: map[string][]string{}}
		err := push.Arrivals(ctx, u, h.dir, seen, h.add)
		if err != nil && !errors.Is(err, errEnough) {
			return err
		}
		if len(h.leaks) == 0 {
			continue
		}
		slices.Reverse(h.leaks)
		return s.refuseLeaks(ctx, source, push, u, h)
	}
	return nil
}

func (s *Sources) refuseLeaks(ctx context.Context, source *api.Source, push git.Push, u git.Update, h history) error {
	first, refusal := h.leaks[0], leaksError{h.leaks}
	if push.Pulled() && !slices.ContainsFunc(h.leaks, func(l leak) bool { return h.inHead[l.Value] }) {
		s.cfg.Audit("push.withheld", push.User, "source", push.Repo, "commit", first.commit)
		withheld := &api.RefusedCommit{
			Commit: first.commit, Reason: first.String() + "; try: replace the secret, which the Git host still serves",
		}
		if err := s.cfg.Objects.ApplyStatus(ctx, objects.Sources, source.Name, "withheld", withheldStatus{withheld}); err != nil {
			return fmt.Errorf("name the commit %s, which holds a secret: %w", prose.ShortCommit(first.commit), err)
		}
		return fmt.Errorf("%w: %w", git.ErrHistory, refusal)
	}
	s.refused.Add(1)
	s.cfg.Audit("push.refused", push.User, "source", push.Repo, "ref", u.Ref, "commit", first.commit)
	if push.Pulled() {
		return remedy.Wrap(refusal, "replace the secret, and encrypt or remove it in a new commit; %s", first.AllowHint())
	}
	amend := "run `git commit --amend -a`"
	if first.commit != u.New {
		amend = fmt.Sprintf("a later commit does not help: run `git rebase -i %s^` (--root for a first commit), and edit that commit or squash the fix into it",
			prose.ShortCommit(first.commit))
	}
	return remedy.Wrap(refusal, "encrypt the file (`atoll fleet secret encrypt FILE`) or remove the secret, and amend the commit; %s; %s", amend, first.AllowHint())
}

// withheldStatus holds the field of api.SourceStatus that this file owns.
type withheldStatus struct {
	Withheld *api.RefusedCommit `json:"withheld"`
}

// history collects the leaks of one update. It gets the newest commit first.
type history struct {
	dir      string
	tree     func(hash string) (fs.FS, error)
	rendered bool

	head        *git.Arrival
	variables   func() []string // the secret ones of head
	headAllows  render.ClearTextAllowances
	headSecrets map[string][]render.ClearSecret // by file, as far as they were needed
	files       map[string][]string             // where later commits have each value, which follows a file that is renamed
	inHead      map[string]bool                 // by value
	leaks       []leak
}

var errEnough = errors.New("enough secrets to refuse the push")

func (h *history) add(commit *git.Arrival) error {
	if h.head == nil {
		h.head, h.headSecrets = commit, map[string][]render.ClearSecret{}
		h.variables = sync.OnceValue(func() []string {
			if files := h.filesOf(commit); files != nil {
				return render.ReadSecretVariables(files)
			}
			return nil
		})
	}
	scanner := h.scannerOf(commit)
	var found []render.ClearSecret
	for _, name := range commit.Changed {
		data, err := commit.ReadFile(name)
		if err != nil {
			return err
		}
		found = append(found, scanner.Scan(name, data)...)
	}
	for _, secret := range found {
		if !slices.Contains(h.files[secret.Value], secret.File) {
			h.files[secret.Value] = append(h.files[secret.Value], secret.File)
		}
	}
	if found = slices.DeleteFunc(found, h.excusedByHead); len(found) == 0 {
		return nil
	}
	had := map[string]bool{}
	for _, old := range commit.Replaced {
		data, err := old.Read()
		if err != nil {
			return err
		}
		for _, secret := range scanner.Scan(old.Path, data) {
			had[secret.Value] = true
		}
	}
	if found = slices.DeleteFunc(found, func(secret render.ClearSecret) bool { return had[secret.Value] }); len(found) == 0 {
		return nil
	}
	for _, secret := range slices.Backward(slices.DeleteFunc(found, h.allowancesOf(commit).Allow)) {
		h.leaks = append(h.leaks, leak{secret, commit.Hash})
	}
	if len(h.leaks) >= maxLeaks {
		return errEnough
	}
	return nil
}

// excusedByHead reports whether the newest commit allows a secret, or still has it and will be rendered.
func (h *history) excusedByHead(secret render.ClearSecret) bool {
	if h.headAllows == nil {
		h.headAllows = h.allowancesOf(h.head)
	}
	for _, name := range h.files[secret.Value] {
		if _, known := h.headSecrets[name]; !known {
			data, _ := h.head.ReadFile(name) // a file that is gone holds nothing
			h.headSecrets[name] = h.scannerOf(h.head).Scan(name, data)
		}
		for _, kept := range h.headSecrets[name] {
			if kept.Value != secret.Value {
				continue
			}
			if (h.rendered && kept.Rendered && secret.Rendered) || h.headAllows.Allow(kept) {
				return true
			}
			h.inHead[secret.Value] = true
		}
	}
	return h.headAllows.Allow(secret)
}

func (h *history) scannerOf(commit *git.Arrival) *render.SecretScanner {
	scanner := render.NewSecretScanner(commit.ReadFile)
	scanner.SecretVariables = h.variables
	return scanner
}

func (h *history) allowancesOf(commit *git.Arrival) render.ClearTextAllowances {
	if files := h.filesOf(commit); files != nil {
		return render.ReadClearTextAllowances(files)
	}
	return render.ClearTextAllowances{}
}

// filesOf returns nil for a tag of a file, and for a commit without the directory.
func (h *history) filesOf(commit *git.Arrival) fs.FS {
	files, err := h.tree(commit.Hash)
	if err == nil {
		files, err = Within(files, h.dir)
	}
	if err != nil {
		return nil
	}
	return files
}
