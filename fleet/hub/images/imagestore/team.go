package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// All repositories share their content, so a digest alone would open any of it. Under a team's context (team.With) the
// store therefore admits only the hub's repositories below TEAM/, and only the blobs that the team owns: those that the
// team has uploaded, and those that a manifest in its repositories names. The mark of ownership is an empty derived
// object, which is collected with its blob.

// ErrOtherTeam means that a repository is not below the name of the context's team.
var ErrOtherTeam = errors.New("not one of the team's repositories")

// TeamOf returns the team that a name of one of the hub's own repositories is below, if there is such a team, or "".
func TeamOf(repository string) string {
	first, _, nested := strings.Cut(repository, "/")
	if !nested || strings.ContainsAny(first, "._") || first == "localhost" { // those begin the names of upstreams
		return ""
	}
	return first
}

func (r Repository) checkTeam(ctx context.Context) error {
	if name := team.From(ctx); name != "" && !r.IsUpstream() && TeamOf(r.path) != name {
		return remedy.Wrap(fmt.Errorf("%s is %w", r, ErrOtherTeam), "push the image below %s/", name)
	}
	return nil
}

// mark is the beginning of the name of a derived object; the team's name follows.
type mark string

const (
	owned mark = "team-"
	// fetched marks a manifest that an upstream has sent for the team. Ownership would not do, because a team can upload
	// a manifest of its own making as a plain blob, and name any layer in it.
	fetched mark = "fetched-"
)

func (m mark) key(ctx context.Context, d digest.Digest) string {
	return derivedDir + digestPath(d) + "/" + string(m) + team.From(ctx)
}

// checkMark returns fs.ErrNotExist for a blob that lacks the mark of the context's team, as for one that nobody has.
func (s *Store) checkMark(ctx context.Context, m mark, d digest.Digest) (err error) {
	if team.From(ctx) != "" {
		_, err = s.backend.Stat(ctx, m.key(ctx, d))
	}
	return err
}

// setMark marks a blob for the context's team, if there is one.
func (s *Store) setMark(ctx context.Context, m mark, d digest.Digest) error {
	if err := s.checkMark(ctx, m, d); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.write(ctx, m.key(ctx, d), nil)
}

// teamManifest reads a stored manifest for the context's team. Errors: fs.ErrNotExist, ErrOtherTeam.
func (r Repository) teamManifest(ctx context.Context, d digest.Digest) (Manifest, error) {
	s := r.store
	if r.IsUpstream() { // the copy may have come from any repository, so the upstream must send it for this team once
		if err := s.checkMark(ctx, fetched, d); err != nil {
			return Manifest{}, err
		}
		return s.storedManifest(ctx, d)
	}
	if err := r.checkTeam(ctx); err != nil {
		return Manifest{}, err
	}
	if _, err := s.backend.Stat(ctx, r.manifestKey(d)); err != nil {
		return Manifest{}, err
	}
	m, err := s.storedManifest(ctx, d)
	if err != nil || s.checkMark(ctx, owned, d) == nil {
		return m, err
	}
	// The platform has pushed this image for the team. Clients read a manifest before its blobs.
	for _, child := range m.Children() {
		if err := s.setMark(ctx, owned, child.Digest); err != nil {
			return Manifest{}, err
		}
	}
	return m, s.setMark(ctx, owned, d)
}

// visibleManifest reads a stored manifest, if the context may see it. Errors: fs.ErrNotExist, ErrOtherTeam.
func (r Repository) visibleManifest(ctx context.Context, d digest.Digest) (Manifest, error) {
	if team.From(ctx) != "" {
		return r.teamManifest(ctx, d)
	}
	return r.store.storedManifest(ctx, d)
}
