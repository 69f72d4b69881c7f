package registry

import (
	"errors"
	"net/http"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/imagestore"
	"github.com/atollhq/atoll/fleet/internal/hubapi/imageapi"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Routes registers /v2/ and /v1/images. toLeader must send requests to the replica that collects, whose leases protect
// a push, and whose disk holds the unfinished uploads.
func (cfg Config) Routes(mux *http.ServeMux, toLeader func(http.Handler) http.Handler) {
	mux.Handle("/v2/", linger(toLeader(cfg.Handler())))
	mux.Handle("GET /v1/images", toLeader(withProblems(cfg.listImages)))
	mux.Handle("DELETE /v1/images/{image...}", toLeader(withProblems(cfg.deleteImage)))
}

func withProblems(serve func(http.ResponseWriter, *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := serve(w, r); err != nil {
			httpjson.WriteProblem(w, classify("", err).status, err)
		}
	})
}

func (cfg Config) listImages(w http.ResponseWriter, r *http.Request) error {
	name, verb := r.URL.Query().Get("repository"), VerbPull
	if name == "" {
		verb = VerbList
	}
	_, teams, err := cfg.authorize(r, verb, name)
	if err != nil {
		return err
	}
	tags, err := cfg.Store.ListTags(r.Context(), name)
	if err != nil {
		return err
	}
	var images []imageapi.Image
	for _, t := range tags {
		if !reaches(teams, t.Repository) {
			continue
		}
		images = append(images, imageapi.Image{
			Repository: t.Repository, Tag: t.Name, Digest: t.Digest.String(), Pushed: t.Pushed.UTC(), Released: t.Released,
		})
	}
	httpjson.WriteList(w, images, nil)
	return nil
}

func (cfg Config) deleteImage(w http.ResponseWriter, r *http.Request) error {
	name, version, ok := strings.Cut(r.PathValue("image"), "@")
	if !ok {
		name, version, _ = strings.Cut(name, ":")
	}
	user, teams, err := cfg.authorize(r, VerbDelete, name)
	if err != nil {
		return err
	}
	if err := cfg.Store.Delete(confined(r.Context(), teams, name), name, version); errors.Is(err, imagestore.ErrInvalid) {
		return remedy.Instead(err, "name the image as REPOSITORY:TAG or REPOSITORY@DIGEST, without the hub's host")
	} else if err != nil {
		return err
	}
	cfg.Audit("image.delete", user, "repository", name, "version", version)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
