package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
)

const headerDigest = "Docker-Content-Digest"

func (q *request) writeJSON(status int, contentType string, v any) {
	body, _ := json.Marshal(v) // all callers pass plain structs
	q.w.Header().Set("Content-Type", contentType)
	q.w.Header().Set("Content-Length", strconv.Itoa(len(body))) // the answer is complete while the handler lingers
	q.w.WriteHeader(status)
	_, _ = q.w.Write(body) // fails only if the client has left
}

func (q *request) ping() error {
	q.writeJSON(http.StatusOK, "application/json", struct{}{})
	return nil
}

func (q *request) getManifest() error {
	m, err := q.repository.Manifest(q.Context(), q.last)
	if errors.Is(err, imagestore.ErrInvalid) && !q.repository.IsUpstream() { // nothing can be stored under such a name
		return protocolError{http.StatusNotFound, "MANIFEST_UNKNOWN", withRemedy(err)}
	}
	if err != nil {
		return err
	}
	if q.Method == http.MethodGet {
		q.cfg.Audit("image.pull", q.user, "repository", q.name, "version", q.last, "digest", m.Descriptor.Digest)
	}
	q.describe(m.Descriptor.MediaType, m.Descriptor.Digest)
	http.ServeContent(q.w, q.Request, "", time.Time{}, bytes.NewReader(m.Raw))
	return nil
}

func (q *request) describe(mediaType string, d digest.Digest) {
	q.w.Header().Set("Content-Type", mediaType)
	q.w.Header().Set(headerDigest, d.String())
	q.w.Header().Set("ETag", `"`+d.String()+`"`)
}

func (q *request) getBlob() error {
	d := digest.Digest(q.last)
	if q.Method == http.MethodHead && !q.repository.IsUpstream() {
		return q.headBlob(d)
	}
	blob, err := q.repository.OpenBlob(q.Context(), d)
	if err != nil {
		return err
	}
	defer func() { _ = blob.Close() }() // only read
	q.describe("application/octet-stream", d)
	// A read error ends the response short of its Content-Length, which the client notices.
	http.ServeContent(q.w, q.Request, "", time.Time{}, blob)
	return nil
}

// headBlob answers a client that will leave the blob out of its push if the hub has it.
func (q *request) headBlob(d digest.Digest) error {
	size, err := q.cfg.Store.KeepBlob(q.Context(), d)
	if errors.Is(err, imagestore.ErrNoStorage) { // an answer to HEAD has no body; the upload that follows gets the message
		return imagestore.ErrNotFound
	}
	if err != nil {
		return err
	}
	q.describe("application/octet-stream", d)
	q.w.Header().Set("Accept-Ranges", "bytes")
	q.w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	return nil
}

func (q *request) tags() error {
	tags, err := q.repository.Tags(q.Context())
	if err == nil {
		tags, err = q.page(tags)
	}
	if err != nil {
		return err
	}
	q.writeJSON(http.StatusOK, "application/json", struct {
		Name string   `json:"name"`
		Tags []string `json:"tags"`
	}{q.name, tags})
	return nil
}

func (q *request) catalog() error {
	names, err := q.cfg.Store.Repositories(q.Context())
	if err == nil {
		names, err = q.page(slices.DeleteFunc(names, func(name string) bool { return !reaches(q.teams, name) }))
	}
	if err != nil {
		return err
	}
	q.writeJSON(http.StatusOK, "application/json", struct {
		Repositories []string `json:"repositories"`
	}{names})
	return nil
}

// page applies the parameters last and n to a sorted list, and links to the next page.
func (q *request) page(all []string) ([]string, error) {
	query := q.URL.Query()
	start, found := slices.BinarySearch(all, query.Get("last"))
	if found {
		start++
	}
	all = all[start:]
	if !query.Has("n") {
		return all, nil
	}
	n, err := strconv.Atoi(query.Get("n"))
	if err != nil || n < 0 {
		return nil, protocolError{http.StatusBadRequest, "UNSUPPORTED", "n must be a number of 0 or more"}
	}
	if n > 0 && n < len(all) {
		next := url.Values{"n": {strconv.Itoa(n)}, "last": {all[n-1]}}
		q.w.Header().Set("Link", "<"+q.URL.Path+"?"+next.Encode()+`>; rel="next"`)
	}
	return all[:min(n, len(all))], nil
}

func (q *request) referrers() error {
	all, err := q.repository.Referrers(q.Context(), digest.Digest(q.last))
	if err != nil {
		return err
	}
	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex, Manifests: []ocispec.Descriptor{}}
	want := q.URL.Query().Get("artifactType")
	if want != "" {
		q.w.Header().Set("OCI-Filters-Applied", "artifactType")
	}
	for _, d := range all {
		if want == "" || d.ArtifactType == want {
			index.Manifests = append(index.Manifests, d)
		}
	}
	q.writeJSON(http.StatusOK, index.MediaType, index)
	return nil
}
