package source

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/source/redact"
)

// Commit is the metadata of a commit.
type Commit struct {
	Author  string    `json:"author,omitempty"`
	Message string    `json:"message,omitempty"`
	When    time.Time `json:"when,omitzero"`
}

// Head returns the commit to release, or "" if there is none.
func (s *Sources) Head(source *api.Source) (string, error) {
	if source.Spec.Type == typeArchive {
		return strings.TrimPrefix(source.Spec.Checksum, "sha256:"), nil
	}
	hash, err := s.server.Head(source.Name, BranchRef(source))
	if errors.Is(err, git.ErrNoRef) || errors.Is(err, git.ErrNoRepository) {
		return "", nil
	}
	return hash, err
}

// Tree returns the files of a commit.
func (s *Sources) Tree(ctx context.Context, source *api.Source, commit string) (fs.FS, error) {
	if IsArchive(commit) && source.Spec.Type != typeArchive { // the source has moved to Git, and no longer has the address
		return s.archives.Stored("sha256:" + commit)
	}
	if IsArchive(commit) {
		files, err := s.archives.FetchWithin(ctx, source.Spec.URL, "sha256:"+commit, source.Spec.MaxBytes)
		return files, redact.Error(err, redact.InURL(source.Spec.URL)...)
	}
	if source.Name == objects.DefaultSource {
		return s.server.Tree(s.repositoryOf(commit), commit)
	}
	return s.server.Tree(source.Name, commit)
}

// Describe returns the metadata of a commit.
func (s *Sources) Describe(source *api.Source, commit string) (Commit, error) {
	if IsArchive(commit) {
		return Commit{Message: source.Spec.URL, When: time.Now()}, nil
	}
	c, err := s.server.Log(source.Name, commit)
	if err != nil {
		return Commit{}, err
	}
	author := c.Author
	if c.Email != "" {
		author += " <" + c.Email + ">"
	}
	return Commit{Author: author, Message: c.Message, When: c.When}, nil
}

// maxAncestors is the limit of api.ReleaseSpec.Ancestors.
const maxAncestors = 250

// Ancestors lists the commits that lie between the released commit of a source and a new one.
func (s *Sources) Ancestors(source *api.Source, released, commit string) ([]string, error) {
	if IsArchive(commit) {
		return nil, nil
	}
	return s.server.Between(source.Name, released, commit, maxAncestors)
}

// IsArchive reports whether a commit is an archive's SHA-256 rather than a Git hash.
func IsArchive(commit string) bool { return len(commit) == 64 }

// BranchRef is the ref whose commits become releases. A pulled branch is stored as main, whatever its remote name.
func BranchRef(source *api.Source) string {
	if source.Spec.Type == typeGit {
		return "refs/heads/main"
	}
	return "refs/heads/" + source.Spec.Branch
}
