package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/versioned"
)

// A release is one commit, on which the catalog, regions and site moves rely. In a fleet with teams the hub composes
// that commit of the platform's and the teams'.

const (
	// composedRepository is not a valid name for a Source, so no user's repository can have it.
	composedRepository = "composed-"
	// partsFile, in repo.TeamsFolder, tells a region of which commits a composed one consists.
	partsFile                    = "commits.json"
	partsFormat versioned.Format = 1
)

// Part is one repository's commit in a composed commit.
type Part struct {
	Source string `json:"source"`
	Hash   string `json:"commit"`         // empty for a team that has not pushed yet
	Path   string `json:"path,omitempty"` // the directory of that commit; empty for the root
	Commit
}

// Parts has the platform's part first, and then one for each team.
type Parts []Part

type storedParts struct {
	Parts Parts `json:"commits"`
}

// Of returns a source's part, which is zero if there is none.
func (p Parts) Of(source string) Part {
	if i := slices.IndexFunc(p, func(one Part) bool { return one.Source == source }); i >= 0 {
		return p[i]
	}
	return Part{}
}

// ReadParts returns nil for a commit that was not composed.
func ReadParts(tree fs.FS) (Parts, error) {
	data, err := repo.ReadFile(tree, repo.TeamsFolder+"/"+partsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var stored storedParts
	if err == nil {
		err = partsFormat.Check("the list", data)
	}
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil {
		return nil, fmt.Errorf("read the commits of a composed release: %w", err)
	}
	return stored.Parts, nil
}

// Compose returns the commit that consists of parts. Only the part of the source named changed is read from its own
// repository. The others come from the composed commit base, because a team's source may since have been deleted.
func (s *Sources) Compose(ctx context.Context, base string, parts Parts, changed string) (string, error) {
	list, err := partsFormat.Marshal(storedParts{parts})
	if err != nil {
		return "", err
	}
	c := git.Composition{Grafts: map[string]git.Subtree{}, Files: map[string][]byte{partsFile: list}}
	for _, part := range parts {
		from := git.Subtree{Repo: part.Source, Commit: part.Hash, Dir: part.Path}
		if part.Source != changed {
			from = git.Subtree{Repo: s.repositoryOf(base), Commit: base, Dir: repo.TeamsFolder + "/" + part.Source}
		}
		switch {
		case part.Source == objects.DefaultSource && part.Source == changed:
			c.Root = from
		case part.Source == objects.DefaultSource:
			c.Root = git.Subtree{Repo: from.Repo, Commit: from.Commit}
		case part.Hash != "":
			c.Grafts[part.Source] = from
		}
	}
	return s.server.Compose(ctx, composedRepository, c)
}

// repositoryOf returns where the commit of a release is. A region pulls composed commits into the default repository.
func (s *Sources) repositoryOf(commit string) string {
	if _, err := s.server.Log(composedRepository, commit); err == nil {
		return composedRepository
	}
	return objects.DefaultSource
}

// feedsReleases reports whether a source is the platform's or a team's. Other sources are plain repositories.
func (s *Sources) feedsReleases(ctx context.Context, name string) (bool, error) {
	if name == objects.DefaultSource {
		return true, nil
	}
	_, err := kinds.Get[api.Team](ctx, s.cfg.Objects, name)
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// MarkNotReleased says in a source's status that sites do not run it.
func (s *Sources) MarkNotReleased(name string) {
	s.writeStatus(name, pullStatus{State: stateNotReleased, Message: notReleased})
}
