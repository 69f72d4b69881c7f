package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/archive"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/ha"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/pkg/remedy"
)

func newReleases(p *parts) (*releases, error) {
	r := &releases{}
	r.init(p)
	cfg := git.Config{
		Dir: p.hub.paths.git, Authorize: p.mayGit, Log: p.log,
		Hooks: git.Hooks{PreReceive: r.preReceive, PostReceive: r.postReceive},
	}
	if p.together != nil {
		cfg.Keep = func(ctx context.Context, repo, folder string, old, refs []byte) error {
			err := p.together.StoreRepository(ctx, repo, folder, old, refs)
			if err != nil {
				r.sitesChanged() // it may have been kept all the same, and then is released
			}
			return err
		}
	}
	server, err := git.New(cfg)
	if err != nil {
		return nil, err
	}
	if err := ensureRepository(server, DefaultSource); err != nil {
		return nil, err
	}
	remotes := newRemoteFetcher(p)
	archives := archive.New(p.hub.paths.archives, remotes.Client(), archive.Limits{})
	if p.together != nil {
		archives.SetBehind(ha.NewArchives(p.sites))
	}
	r.render.Archives, r.render.Secrets = archives.Fetch, p.secretKeys.Open
	if command := p.hub.cfg.Render; len(command) > 0 {
		r.render.Apart = &apart.Child{Command: command}
	}
	r.accepting = render.Renderer{Archives: archives.FetchAtTimes, Accepted: true, Apart: r.render.Apart}
	r.render.Remote, r.accepting.Remote = remotes, remotes.WithBackoff()
	r.git, r.trees = server, hosted{server, archives}
	p.sources = newSources(p, server)
	return r, nil
}

func ensureRepository(server *git.Server, name string) error {
	there, err := server.Repositories()
	if err != nil {
		return err
	}
	for _, n := range there {
		if n == name {
			return nil
		}
	}
	return server.Create(name)
}

// mayGit lets people read and write repositories by the same grants and RBAC as everything else: get and update of sources/git.
func (p *parts) mayGit(r *http.Request, repository string, write bool) (string, error) {
	who, err := p.gate.User(r)
	if err != nil {
		return "", git.ErrUnauthenticated
	}
	verb := "get"
	if write {
		verb = "update"
	}
	err = p.gate.May(r.Context(), who, verb, "sources/git", repository)
	if errors.Is(err, auth.ErrForbidden) {
		p.audit.Record("git.refused", who.GetName(), "source", repository, "verb", verb)
		return "", git.ErrForbidden
	}
	return who.GetName(), err
}

// preReceive checks what a push would bring to the branch whose commits become releases.
func (r *releases) preReceive(ctx context.Context, push git.Push, tree func(hash string) (fs.FS, error), out io.Writer) error {
	source, err := r.p.objects.Source(ctx, push.Repo)
	if err != nil {
		return err
	}
	if source.Spec.Suspend {
		return remedy.Wrap(fmt.Errorf("the source %s is suspended", source.Name), "kubectl patch source %s --type merge -p '{\"spec\":{\"suspend\":false}}'", source.Name)
	}
	if source.Spec.Type != "Hosted" && push.User != pullUser(source.Name) {
		return remedy.Wrap(fmt.Errorf("the source %s is not pushed to: it comes from %s", source.Name, source.Spec.URL), "push there")
	}
	plan := push.Has("plan")
	if plan && !slices.ContainsFunc(push.Updates, func(u git.Update) bool { return canBePlanned(source, u) }) {
		return remedy.Wrap(errors.New("there is nothing to plan, and nothing was changed"), "push a branch to the source %s", DefaultSource)
	}
	for _, u := range push.Updates {
		if checked := isReleased(source, u.Ref) || plan && canBePlanned(source, u); !checked {
			continue
		}
		if isZero(u.New) {
			return remedy.Wrap(fmt.Errorf("%s is what the fleet runs: it cannot be deleted", u.Ref), "push a commit without the apps that should go")
		}
		files, err := tree(u.New)
		if err != nil {
			return err
		}
		if !isReleased(source, u.Ref) {
			fmt.Fprintf(out, "If %s were %s:\n", strings.TrimPrefix(u.Ref, "refs/heads/"), source.Spec.Branch)
		}
		if err := r.check(ctx, u.New, files, !plan, out); err != nil {
			r.p.metrics.refused.Add(1)
			r.p.audit.Record("push.refused", push.User, "source", push.Repo, "ref", u.Ref, "commit", u.New)
			return err
		}
	}
	if plan {
		return git.Planned
	}
	return nil
}

// branchRef is the ref whose commits become releases. What is pulled comes to the main branch, whatever it is called where it comes from.
func branchRef(source *api.Source) string {
	if source.Spec.Type == typeGit {
		return "refs/heads/main"
	}
	return "refs/heads/" + source.Spec.Branch
}

// isReleased tells whether commits of a ref become releases. Other sources than the fleet's are repositories and nothing else.
func isReleased(source *api.Source, ref string) bool {
	return source.Name == DefaultSource && ref == branchRef(source)
}

// canBePlanned tells whether an update brings a commit that may be the fleet's one day.
func canBePlanned(source *api.Source, u git.Update) bool {
	return source.Name == DefaultSource && strings.HasPrefix(u.Ref, "refs/heads/") && !isZero(u.New)
}

// Types of sources.
const (
	typeGit     = "Git"
	typeArchive = "Archive"
)

func isZero(hash string) bool { return strings.Trim(hash, "0") == "" }

// postReceive makes the release of a commit that has been accepted.
func (r *releases) postReceive(ctx context.Context, push git.Push, out io.Writer) error {
	source, err := r.p.objects.Source(ctx, push.Repo)
	if err != nil {
		r.sitesChanged()
		return err
	}
	for _, u := range push.Updates {
		r.p.audit.Record("push", push.User, "source", push.Repo, "ref", u.Ref, "from", u.Old, "to", u.New)
		if !isReleased(source, u.Ref) {
			continue
		}
		r.p.metrics.pushes.Add(1)
		// Whoever pushes may hang up now; the release is made all the same.
		if err := r.pushed(context.WithoutCancel(ctx), source.Name, u.New, push.User, out); err != nil {
			return err
		}
	}
	return nil
}

// pullUser is who brings what is pulled.
func pullUser(source string) string { return "source " + source }

// hosted are the repositories of this hub, and archives, whose checksum is their only commit.
type hosted struct {
	server   *git.Server
	archives *archive.Fetcher
}

func (h hosted) Head(source *api.Source) (string, error) {
	if source.Spec.Type == typeArchive {
		return strings.TrimPrefix(source.Spec.Checksum, "sha256:"), nil
	}
	hash, err := h.server.Head(source.Name, branchRef(source))
	if errors.Is(err, git.ErrNoRef) || errors.Is(err, git.ErrNoRepository) {
		return "", nil
	}
	return hash, err
}

// isArchive tells a checksum from a commit.
func isArchive(commit string) bool { return len(commit) == 64 }

func (h hosted) Tree(ctx context.Context, source *api.Source, commit string) (fs.FS, error) {
	if isArchive(commit) {
		return h.archives.FetchAtTimes(ctx, source.Spec.URL, "sha256:"+commit)
	}
	return h.server.Tree(source.Name, commit)
}

func (h hosted) Describe(source *api.Source, commit string) (commitInfo, error) {
	if isArchive(commit) {
		return commitInfo{Message: source.Spec.URL, When: time.Now()}, nil
	}
	c, err := h.server.Log(source.Name, commit)
	if err != nil {
		return commitInfo{}, err
	}
	author := c.Author
	if c.Email != "" {
		author += " <" + c.Email + ">"
	}
	return commitInfo{Author: author, Message: c.Message, When: c.When}, nil
}
