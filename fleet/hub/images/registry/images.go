package registry

import (
	"errors"
	"net/http"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/imageapi"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/internal/remedy"
)

// Routes returns /v2/ and /v1/images. They run on the leader, which collects, whose leases protect a push, and whose
// disk holds the unfinished uploads.
func (cfg Config) Routes() []route.Route {
	caller := route.Delegated("a permission on `images`, or a role in the repository's team")
	return []route.Route{{
		Pattern: "/v2/", Summary: "Pull and push images with the OCI distribution protocol",
		Caller: caller, Scope: route.OpensAll, Leader: true,
		Handler: route.Raw(cfg.Handler().ServeHTTP), Outer: linger,
	}, {
		Pattern: "GET /v1/images", Name: "listImages", Summary: "List the tags in the hub's registry",
		Query:  []route.Param{{Name: "repository", Summary: "Only those of this repository"}},
		Caller: caller, Scope: route.OpensAll, Leader: true, Handler: route.List(cfg.listImages),
	}, {
		Pattern: "DELETE /v1/images/{image...}", Name: "deleteImage",
		Summary: "Delete an image, named as `REPOSITORY:TAG` or `REPOSITORY@DIGEST`",
		Caller:  caller, Scope: route.Refused, Leader: true,
		Handler: route.Action(func(r *http.Request, _ user.Info) error { return withStatus(cfg.deleteImage(r)) }),
	}}
}

func withStatus(err error) error {
	if err == nil {
		return nil
	}
	return route.Fail(classify("", err).status, err)
}

func (cfg Config) listImages(r *http.Request, _ user.Info) ([]imageapi.Image, error) {
	name, verb := r.URL.Query().Get("repository"), VerbPull
	if name == "" {
		verb = VerbList
	}
	_, teams, err := cfg.authorize(r, verb, name)
	if err != nil {
		return nil, withStatus(err)
	}
	tags, err := cfg.Store.ListTags(r.Context(), name)
	if err != nil {
		return nil, withStatus(err)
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
	return images, nil
}

func (cfg Config) deleteImage(r *http.Request) error {
	name, version, ok := strings.Cut(r.PathValue("image"), "@")
	if !ok {
		name, version, _ = strings.Cut(name, ":")
	}
	by, teams, err := cfg.authorize(r, VerbDelete, name)
	if err != nil {
		return err
	}
	if err := cfg.Store.Delete(confined(r.Context(), teams, name), name, version); errors.Is(err, imagestore.ErrInvalid) {
		return remedy.Instead(err, "name the image as REPOSITORY:TAG or REPOSITORY@DIGEST, without the hub's host")
	} else if err != nil {
		return err
	}
	cfg.Audit("image.delete", by, "repository", name, "version", version)
	return nil
}
