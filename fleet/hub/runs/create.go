package runs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
)

// The sites of a run share outputBudget, but each may report at least minOutputBytes.
const (
	outputBudget   = 32 << 20
	minOutputBytes = 2 << 10
)

func newID() string { return strings.ToLower(rand.Text()) }

// checkRequest returns the record that a request describes, without its user and its sites.
func checkRequest(q *runapi.Request, now time.Time) (rec record, t target, err error) {
	selector, err := labels.Parse(q.Selector)
	if err != nil {
		return rec, t, refuse(http.StatusBadRequest, fmt.Errorf("read the selector: %w", err), "write a label selector, such as region=south")
	}
	work, unsupported := runapi.FromJob(&q.Job)
	named := slices.DeleteFunc([]bool{q.Site != "", !selector.Empty(), q.All}, func(set bool) bool { return !set })
	var problem, advice string
	switch {
	case len(named) != 1:
		problem, advice = "it is unclear which sites are meant", "give one of --site NAME, --sites SELECTOR and --all"
	case len(validation.IsDNS1123Subdomain(q.Name)) > 0 || !wire.ValidName(q.Name):
		problem, advice = fmt.Sprintf("%.80q cannot name a run", q.Name), "use up to 63 lower-case letters, digits and dashes"
	case q.AtOnce < 1 || q.AtOnce > runapi.MaxAtOnce:
		problem, advice = "--at-once is out of range", fmt.Sprintf("give a number from 1 to %d", runapi.MaxAtOnce)
	case q.Any < 0 || q.MaxFailures < 0:
		problem, advice = "--any or --max-failures is negative", "give a number of sites"
	case q.ExpiresSeconds < 1 || q.ExpiresSeconds > int64(runapi.MaxExpiry.Seconds()):
		problem, advice = "--expires is out of range", "give a duration from 1s to 336h"
	case len(unsupported) > 0:
		problem, advice = "a run cannot honour the Job: "+unsupported.ToAggregate().Error(), "remove or change these fields"
	}
	if problem != "" {
		return rec, t, refuse(http.StatusBadRequest, errors.New(problem), advice)
	}
	rec = record{
		ID: newID(), Name: q.Name, Reason: runapi.Line(q.Reason), AtOnce: q.AtOnce, MaxFailures: q.MaxFailures, Work: work,
		Expires: now.Add(time.Duration(q.ExpiresSeconds) * time.Second).UTC(),
	}
	return rec, target{q.Site, selector, q.Any}, nil
}

func jobNotes(job *batchv1.Job) (notes []string) {
	if job.Spec.TTLSecondsAfterFinished != nil {
		notes = append(notes, "spec.ttlSecondsAfterFinished has no effect: a site deletes the pod 5 to 15 minutes after its end")
	}
	return notes
}

// create completes a record and, unless this is a dry run, stores and starts it.
func (s *Service) create(ctx context.Context, who user.Info, rec record, t target, dryRun bool) (r *run, notes []string, err error) {
	scope := s.cfg.Scope(who)
	if !scope.Anywhere(access.Operate) {
		s.cfg.Audit("run.refused", who.GetName(), "selector", t.String())
		return nil, nil, refuse(http.StatusForbidden, fmt.Errorf("%s may not run anything: that needs the role operator at a site", who.GetName()),
			"ask an administrator for a grant, or for the role atoll-fleet-editor")
	}
	if notes, err = s.pinImages(ctx, who, &rec.Work); err != nil {
		return nil, nil, err
	}
	for _, c := range runapi.Containers(&rec.Work.Template.Spec) {
		if image := runapi.Line(c.Image); !slices.Contains(rec.Images, image) {
			rec.Images = append(rec.Images, image)
		}
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	taken, err := s.admit(&rec)
	if err != nil {
		return nil, nil, err
	}
	all, _ := s.cfg.Sites.AllRemembered()
	c, err := choose(all, t, scope, demandOf(&rec.Work.Template.Spec), taken)
	if err != nil {
		return nil, nil, err
	}
	rec.User, rec.Groups, rec.Selector, rec.Created = who.GetName(), who.GetGroups(), t.String(), time.Now().UTC()
	rec.Sites, rec.Skipped = c.sites, c.skipped
	rec.Work.OutputBytes = min(max(outputBudget/len(rec.Sites), minOutputBytes), runapi.MaxOutputBytes)
	r, notes = newRun(rec), append(notes, c.notes...)
	if r.scope = scope; dryRun {
		return r, notes, nil
	}
	if err := s.store(ctx, rec); err != nil {
		return nil, nil, err
	}
	s.auditCreation(&rec)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = append(s.runs, r)
	s.publish(r, time.Now())
	loop.Wake(s.wake)
	return r, notes, nil
}

// auditCreation records a digest in place of the pod, whose arguments and env values may be secrets.
func (s *Service) auditCreation(rec *record) {
	template, _ := json.Marshal(rec.Work.Template) // package runapi has encoded it before
	facts := []any{
		"run", rec.Name, "id", rec.ID, "selector", rec.Selector, "sites", prose.Some(rec.Sites, 10), "namespace", rec.Work.Namespace,
		"images", strings.Join(rec.Images, " "), "template", wire.DigestOf(template), "reason", rec.Reason,
	}
	if len(rec.Sites) == 1 {
		facts = append(facts, "site", rec.Sites[0])
	}
	s.cfg.Audit("run.create", rec.User, facts...)
}

// admit checks a new run against the others, and returns what those still ask of each site.
func (s *Service) admit(rec *record) (taken map[string]demand, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		return nil, errNotLoaded()
	}
	taken, unfinished := map[string]demand{}, 0
	for _, r := range s.runs {
		if r.Name == rec.Name {
			return nil, refuse(http.StatusConflict, fmt.Errorf("run %s exists already", rec.Name), "see `atoll fleet run show`, or choose another --name")
		}
		if rec.Pod != nil && r.shown != nil && r.Pod.Namespace == rec.Pod.Namespace && r.Pod.Name == rec.Pod.Name {
			return nil, route.Fail(http.StatusConflict, fmt.Errorf("pods %q already exists", rec.Pod.Name))
		}
		if !r.Finished.IsZero() {
			continue
		}
		unfinished++
		need := demandOf(&r.Work.Template.Spec)
		for _, m := range r.members {
			if !m.State.Final() {
				taken[m.Site] = taken[m.Site].plus(need)
			}
		}
	}
	if unfinished >= maxUnfinished {
		return nil, refuse(http.StatusTooManyRequests, fmt.Errorf("the hub has %d unfinished runs", unfinished), "wait, or cancel some: `atoll fleet run list`")
	}
	return taken, nil
}

// pinImages gives a run the hub's images under the rules of a release, signatures included. A user who may not pull
// from the hub must not read its images through a site either, so that user's references stay as they are written.
func (s *Service) pinImages(ctx context.Context, who user.Info, w *runapi.Work) (notes []string, err error) {
	if !s.cfg.MayPull(ctx, who) {
		return []string{"you may not pull the hub's images, so a site uses its own copy of an image, or pulls it from its registry"}, nil
	}
	var pod wire.Manifest
	if err := convert(corev1.Pod{Spec: w.Template.Spec}, &pod); err != nil {
		return nil, err
	}
	pod["apiVersion"], pod["kind"] = "v1", "Pod"
	var requests []pinning.Request
	for _, use := range wire.ImagesOf(pod) {
		q := pinning.Request{App: "(run)", Reference: use.Reference, Preloaded: use.PullPolicy == string(corev1.PullNever)}
		if !slices.Contains(requests, q) {
			requests = append(requests, q)
		}
	}
	pins, err := s.cfg.Pin(ctx, requests)
	if err != nil {
		return nil, err
	}
	for i, pin := range pins {
		if pin.Problem != "" {
			return nil, refuse(http.StatusUnprocessableEntity, fmt.Errorf("image %s: %s", runapi.Line(requests[i].Reference), pin.Problem), pin.Remedy)
		}
		if pin.Digest != "" {
			w.Images = append(w.Images, wire.Image{Reference: requests[i].Reference, Digest: pin.Digest})
		}
	}
	wire.PinImages(pod, w.Images)
	var pinned corev1.Pod
	err = convert(pod, &pinned)
	w.Template.Spec = pinned.Spec
	return nil, err
}

func convert(from, into any) error {
	data, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return wire.Unmarshal(data, into)
}
