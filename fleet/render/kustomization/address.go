package kustomization

import (
	"errors"
	"io/fs"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/atollhq/atoll/fleet/render/lockfile"
)

// isURL reports whether kustomize would download the file that text names.
func isURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https")
}

var gitStart = regexp.MustCompile(`^(git::|[a-z][a-z0-9+.-]*://|[a-z][a-z0-9-]*@|github\.com[/:])`)

// mayBeGit reports whether kustomize could take text for a repository to clone. It folds case as kustomize does.
func mayBeGit(text string) bool { return gitStart.MatchString(strings.ToLower(text)) }

// gitParts splits an address without its query into scheme, user, host and the rest.
var gitParts = regexp.MustCompile(`(?is)^(?:git::)?(?:([a-z][a-z0-9+.-]*)://)?([a-z][a-z0-9-]*@)?(.*)$`)

// gitAddress is a directory in a Git repository.
type gitAddress struct {
	lockfile.GitRef
	Dir string
}

// parseGit reads the forms that kustomize accepts for a remote base. kustomize's own parser is not exported.
func parseGit(text string) (gitAddress, error) {
	text, query, _ := strings.Cut(text, "?")
	parts := gitParts.FindStringSubmatch(text)
	scheme, user, rest := strings.ToLower(parts[1]), parts[2], parts[3]
	lower := strings.ToLower(rest)
	github := strings.HasPrefix(lower, "github.com/") || strings.HasPrefix(lower, "github.com:")
	separators := "/"
	if scheme == "" {
		separators = "/:"
	}
	end := strings.IndexAny(rest, separators)
	var origin string
	switch {
	case scheme != "" && scheme != "https" && scheme != "http" && scheme != "ssh":
		return gitAddress{}, errors.New("only https://, http:// and ssh:// can be fetched")
	case end <= 0 || (scheme == "" && user == "" && !github):
		return gitAddress{}, errors.New("the address has no host and path")
	case github && scheme != "ssh" && user == "":
		origin = "https://github.com/"
	case scheme == "":
		origin = user + rest[:end] + ":"
	default:
		origin = scheme + "://" + user + rest[:end+1]
	}
	repository, dir := splitRepository(rest[end+1:])
	dir = path.Clean("./" + dir)
	if repository == "" || !fs.ValidPath(dir) {
		return gitAddress{}, errors.New("the address names no directory in a repository")
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return gitAddress{}, errors.New("the text after ? is not a query")
	}
	ref := "HEAD"
	for _, key := range []string{"version", "ref"} {
		if values.Get(key) != "" {
			ref = values.Get(key)
		}
	}
	return gitAddress{lockfile.GitRef{Repository: origin + repository, Ref: ref}, dir}, nil
}

// splitRepository finds where the repository ends: after the name that follows _git/, at //, after .git, or else
// after two segments.
func splitRepository(p string) (repository, dir string) {
	if before, after, ok := strings.Cut(p, "_git/"); ok {
		name, dir, _ := strings.Cut(after, "/")
		return before + "_git/" + name, dir
	}
	if before, after, ok := strings.Cut(p, "//"); ok {
		return before, after
	}
	if before, after, ok := strings.Cut(p, ".git"); ok {
		return before + ".git", after
	}
	segments := strings.Split(p, "/")
	if len(segments) < 2 {
		return "", ""
	}
	return segments[0] + "/" + segments[1], strings.Join(segments[2:], "/")
}

var unsafeInName = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// shortName returns the last segment of an address, as a file name that means nothing special to kustomize.
func shortName(address string) string {
	address, _, _ = strings.Cut(address, "?")
	return unsafeInName.ReplaceAllString(strings.TrimSuffix(path.Base(address), ".git"), "_")
}

// relative returns a path from dir to target. Both are paths from the root.
func relative(dir, target string) string {
	if dir == "." {
		return "./" + target
	}
	return strings.Repeat("../", strings.Count(dir, "/")+1) + target
}
