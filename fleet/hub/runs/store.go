package runs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindRun    sites.Kind       = "run"        // a record, by ID
	kindImages sites.Kind       = "run-images" // an imageList of an unfinished run, by ID
	format     versioned.Format = 1

	writeTimeout = 10 * time.Second
)

// kindResult has a run's results by site, and kindOutput their runapi.SiteOutput.
func kindResult(id string) sites.Kind { return sites.Kind("run-result/" + id) }
func kindOutput(id string) sites.Kind { return sites.Kind("run-output/" + id) }

// record is what was asked for. Its slices, maps and pointers are never changed.
type record struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"`
	User     string   `json:"user"`
	Groups   []string `json:"groups,omitempty"`
	Reason   string   `json:"reason,omitempty"`
	Selector string   `json:"selector,omitempty"`

	Sites       []string          `json:"sites"`             // sorted
	Skipped     map[string]string `json:"skipped,omitempty"` // why, for some of Sites
	AtOnce      int               `json:"atOnce"`
	MaxFailures int               `json:"maxFailures,omitempty"`

	Work   runapi.Work `json:"work"`
	Images []string    `json:"images"`        // of the containers, for people
	Pod    *corev1.Pod `json:"pod,omitempty"` // as a user has created it at the hub

	// Held lets no further site start.
	Held    bool            `json:"held,omitempty"`
	Steered *runapi.Steered `json:"steered,omitempty"`

	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires,omitzero"` // zero for a Pod
	Cancelled time.Time `json:"cancelled,omitzero"`
	Finished  time.Time `json:"finished,omitzero"`
	// Deleted is when a Pod was deleted. A Forced one is no longer shown, though its site has yet to stop it.
	Deleted time.Time `json:"deleted,omitzero"`
	Forced  bool      `json:"forced,omitempty"`
}

// result is the stored state of a run at one site. A site that has had no turn has none.
type result struct {
	runapi.Result
	// Ticket is set from the moment at which the site may have started.
	Ticket string `json:"ticket,omitempty"`
}

// imageList lets every replica decide a site's request for an image without reading the record, which may be large.
type imageList struct {
	ID     string       `json:"id"`
	Images []wire.Image `json:"images"`
}

func (s *Service) put(ctx context.Context, kind sites.Kind, name string, value any) error {
	// A write goes on when its caller leaves, and memory must learn the outcome.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	if err := s.cfg.Sites.ChangeObject(ctx, kind, name, func([]byte) ([]byte, error) { return format.Marshal(value) }); err != nil {
		return fmt.Errorf("store a run: %w", err)
	}
	return nil
}

func decode[T any](body []byte) (value T, err error) {
	if err = format.Check("the record of a run", body); err == nil {
		err = json.Unmarshal(body, &value)
	}
	return value, err
}

// load leaves a run that it cannot read unchanged, and does not continue it.
func (s *Service) load(ctx context.Context) (all []*run, err error) {
	bodies, err := s.cfg.Sites.Objects(ctx, kindRun)
	if err != nil {
		return nil, fmt.Errorf("read the runs: %w", err)
	}
	for _, body := range bodies {
		rec, unreadable := decode[record](body)
		results, err := s.cfg.Sites.Objects(ctx, kindResult(rec.ID))
		if err != nil {
			return nil, fmt.Errorf("read the results of run %s: %w", rec.Name, err)
		}
		r := newRun(rec)
		for _, body := range results {
			stored, err := decode[result](body)
			if i, found := slices.BinarySearch(r.Sites, stored.Site); found {
				r.members[i].result = stored
			}
			unreadable = errors.Join(unreadable, err)
		}
		if unreadable != nil {
			s.cfg.Log.Error("a run is left as it is", "run", rec.Name, "err", unreadable)
			continue
		}
		all = append(all, r)
	}
	slices.SortStableFunc(all, func(a, b *run) int { return a.Created.Compare(b.Created) })
	return all, nil
}

// store writes the images last: a row of images without its run would never be deleted, and a run without that row
// only waits for its images.
func (s *Service) store(ctx context.Context, rec record) error {
	err := s.put(ctx, kindRun, rec.ID, rec)
	if err == nil && len(rec.Work.Images) > 0 {
		err = s.put(ctx, kindImages, rec.ID, imageList{rec.ID, rec.Work.Images})
	}
	if err != nil { // the run may have been stored all the same, and must not start with the next leader
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
		defer cancel()
		return errors.Join(err, s.deleteRows(ctx, rec.ID))
	}
	return nil
}

func (s *Service) deleteRow(ctx context.Context, kind sites.Kind, name string) error {
	if err := s.cfg.Sites.DeleteObject(ctx, kind, name); !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	return nil
}

// deleteRows deletes the record last, so that a crash leaves no rows without one.
func (s *Service) deleteRows(ctx context.Context, id string) error {
	const afterEveryName = "~"
	for _, kind := range []sites.Kind{kindOutput(id), kindResult(id)} {
		if err := s.cfg.Sites.TrimObjects(ctx, kind, afterEveryName, 0); err != nil {
			return err
		}
	}
	if err := s.deleteRow(ctx, kindImages, id); err != nil {
		return err
	}
	return s.deleteRow(ctx, kindRun, id)
}

// Output returns what a site has reported of a run's output, which may be nothing.
func (s *Service) Output(ctx context.Context, id, site string) (runapi.SiteOutput, error) {
	body, err := s.cfg.Sites.Object(ctx, kindOutput(id), site)
	if errors.Is(err, sites.ErrNotFound) {
		return runapi.SiteOutput{Site: site}, nil
	}
	if err != nil {
		return runapi.SiteOutput{}, fmt.Errorf("read the output of %s: %w", site, err)
	}
	return decode[runapi.SiteOutput](body)
}

func (s *Service) imageLists(ctx context.Context) (lists []imageList, err error) {
	bodies, err := s.cfg.Sites.Objects(ctx, kindImages)
	for _, body := range bodies {
		list, unreadable := decode[imageList](body)
		lists, err = append(lists, list), errors.Join(err, unreadable)
	}
	return lists, err
}

// ImageRoots returns the images of the unfinished runs. It works on every replica.
func (s *Service) ImageRoots(ctx context.Context) (roots []digest.Digest, err error) {
	lists, err := s.imageLists(ctx)
	for _, list := range lists {
		for _, image := range list.Images {
			roots = append(roots, digest.Digest(image.Digest))
		}
	}
	return roots, err
}

// ImageReference returns the name under which a run at a site has an image, or "". It works on every replica.
func (s *Service) ImageReference(ctx context.Context, site string, d digest.Digest) (string, error) {
	lists, err := s.imageLists(ctx)
	for _, list := range lists {
		i := slices.IndexFunc(list.Images, func(image wire.Image) bool { return image.Digest == wire.Digest(d) })
		if i < 0 {
			continue
		}
		body, err := s.cfg.Sites.Object(ctx, kindResult(list.ID), site)
		if errors.Is(err, sites.ErrNotFound) {
			continue
		}
		if err != nil {
			return "", err
		}
		if stored, err := decode[result](body); err == nil && !stored.State.Final() {
			return list.Images[i].Reference, nil
		}
	}
	return "", err
}
