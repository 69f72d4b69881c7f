package repo

import (
	"crypto/sha256"
	"io/fs"
	"slices"
)

// SiteCache keeps the sites of the last repository that it has loaded, because most commits change few site files or
// none. The zero value is ready. A SiteCache is not safe for concurrent use.
type SiteCache struct {
	last, current map[siteFile]parsedSites
}

type parsedSites struct {
	sites   []*Site
	secrets []*SecretFile
}

type siteFile struct {
	name    string
	content [sha256.Size]byte
}

// Load is LoadWithTeams. The fleets that Load returns share their sites, so callers must not change a Site.
func (c *SiteCache) Load(files fs.FS, filesOf func(team string) fs.FS) (*Fleet, Findings) {
	c.current = map[siteFile]parsedSites{}
	defer func() { c.last, c.current = c.current, nil }()
	return (&loader{files: files, siteCache: c}).loadWithTeams(filesOf)
}

// parseSitesOnce is parseSites. Only a file without remarks of any kind is cached, so that each load repeats those.
func (l *loader) parseSitesOnce(name string, data []byte) {
	c, f := l.siteCache, l.fleet
	key, first := siteFile{name, sha256.Sum256(data)}, len(f.Sites)
	if parsed, known := c.last[key]; known && first+len(parsed.sites) <= MaxSites {
		f.Sites, l.secretFiles, c.current[key] = append(f.Sites, parsed.sites...), append(l.secretFiles, parsed.secrets...), parsed
		return
	}
	remarks := func() int { return len(l.findings) + len(f.Objections) + len(f.Warnings) }
	before, firstSecret := remarks(), len(l.secretFiles)
	l.parseSites(name, data)
	if remarks() == before {
		c.current[key] = parsedSites{slices.Clone(f.Sites[first:]), slices.Clone(l.secretFiles[firstSecret:])} // f.Sites is sorted later
	}
}
