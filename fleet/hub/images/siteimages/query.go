package siteimages

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/distribution/reference"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// Query selects images. Empty fields match anything.
type Query struct {
	repository, tag string
	digest          string // a prefix
}

var digestPrefix = regexp.MustCompile(`^(?:sha256:([0-9a-f]{8,64})|([0-9a-f]{12,64}))$`)

// ParseQuery reads REPOSITORY, REPOSITORY:TAG, DIGEST or REPOSITORY[:TAG]@DIGEST.
func ParseQuery(text string) (Query, error) {
	wrong := func(err error) (Query, error) {
		return Query{}, remedy.Wrap(err, "give a repository (shop/pos), a repository and tag (shop/pos:1.4), or a digest (sha256: and at least 8 digits)")
	}
	switch {
	case text == "":
		return wrong(errors.New("no image is given"))
	case len(text) > wire.MaxImageReference:
		return wrong(fmt.Errorf("the image is longer than %d bytes", wire.MaxImageReference))
	}
	name, digest, hasDigest := strings.Cut(text, "@")
	if !hasDigest && (digestPrefix.MatchString(text) || strings.HasPrefix(text, "sha256:")) {
		name, digest, hasDigest = "", text, true
	}
	var q Query
	if hasDigest {
		match := digestPrefix.FindStringSubmatch(digest)
		if match == nil {
			return wrong(fmt.Errorf("%q is not a digest", digest))
		}
		if q.digest = "sha256:" + match[1] + match[2]; name == "" {
			return q, nil
		}
	}
	if _, err := reference.Parse(name); err != nil {
		return wrong(fmt.Errorf("%q is not an image: %w", text, err))
	}
	q.repository, q.tag, _ = split(name)
	return q, nil
}

// split also takes references with the names of variables in them, which reference.Parse refuses.
func split(image string) (repository, tag, digest string) {
	repository, digest, _ = strings.Cut(image, "@")
	if i := strings.LastIndexByte(repository, ':'); i > strings.LastIndexByte(repository, '/') {
		repository, tag = repository[:i], repository[i+1:]
	}
	return repository, tag, digest
}

// qualified adds Docker Hub's defaults.
func qualified(repository string) string {
	if named, err := reference.ParseNormalizedNamed(repository); err == nil {
		return named.Name()
	}
	return repository
}

// Matches compares an image. The repository may lack leading parts, so pos matches registry.example/shop/pos. unsure
// means that the answer depends on a variable whose value is not known.
func (q Query) Matches(image Image) (matches, unsure bool) {
	repository, tag, digest := split(image.Reference)
	if tag == "" && digest == "" {
		tag = "latest"
	}
	if digest == "" {
		digest = string(image.Digest)
	}
	if q.tag == "" && q.digest == "" && q.repository == tag { // a version alone must not read as "no site runs it"
		return true, false
	}
	full := qualified(repository)
	if q.repository != "" && !strings.HasSuffix("/"+full, "/"+q.repository) && full != qualified(q.repository) {
		return false, hasVariable(repository[strings.LastIndexByte(repository, '/')+1:])
	}
	matches = (q.tag == "" || q.tag == tag) && strings.HasPrefix(digest, q.digest)
	return matches, !matches && hasVariable(image.Reference)
}
