package runs

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
)

// keepGone is how many deletions are remembered for watches that begin after a list.
const keepGone = 200

// Pod is one state of a run that was created as a Pod. It is shared, and never changed.
type Pod struct {
	Object           *corev1.Pod // as it was submitted
	ID, Run, Site    string
	Progress         runapi.Progress
	Created, Deleted time.Time
	// First and Version are the resource versions of the creation and of this state.
	First, Version int64
	Gone           bool
}

// podLog numbers the changes of Pods in one term.
type podLog struct {
	version int64
	oldest  int64 // the first version after which all deletions are known
	gone    []*Pod
}

// newPodLog begins with the time, so that a version of an earlier term is too old.
func newPodLog(now time.Time) podLog {
	return podLog{version: now.UnixMicro(), oldest: now.UnixMicro()}
}

func (s *Service) podOf(r *run, now time.Time) *Pod {
	m := r.members[0]
	return &Pod{
		Object: r.Pod, ID: r.id, Run: r.Name, Site: m.Site, Progress: r.progress(m, s.site(r, m.Site), now),
		Created: r.Created, Deleted: r.Deleted,
	}
}

// publish gives a changed Pod a new version. It is called with mu held.
func (s *Service) publish(r *run, now time.Time) {
	if r.Pod == nil {
		return
	}
	if r.Forced || (!r.Deleted.IsZero() && !r.Finished.IsZero()) {
		s.unpublish(r)
		return
	}
	p := s.podOf(r, now)
	if r.shown != nil {
		if p.First, p.Version = r.shown.First, r.shown.Version; reflect.DeepEqual(p, r.shown) {
			return
		}
	}
	s.pods.version++
	p.First, p.Version, r.shown = cmp.Or(p.First, s.pods.version), s.pods.version, p
	s.notify()
}

func (s *Service) unpublish(r *run) {
	if r.shown == nil {
		return
	}
	s.pods.version++
	last := *r.shown
	last.Version, last.Gone, r.shown = s.pods.version, true, nil
	if s.pods.gone = append(s.pods.gone, &last); len(s.pods.gone) > keepGone {
		s.pods.oldest, s.pods.gone = s.pods.gone[0].Version, s.pods.gone[1:]
	}
	s.notify()
}

// Pods is all Pods at one moment.
type Pods struct {
	Items           []*Pod // with those that are recently Gone
	Version, Oldest int64
	// Changed is closed by the next change, and Ended when this replica stops leading.
	Changed, Ended <-chan struct{}
}

// Pods returns the Pods of all users.
func (s *Service) Pods() (Pods, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		return Pods{}, errNotLoaded()
	}
	all := Pods{Items: slices.Clone(s.pods.gone), Version: s.pods.version, Oldest: s.pods.oldest, Changed: s.changed, Ended: s.ended}
	for _, r := range s.runs {
		if r.shown != nil {
			all.Items = append(all.Items, r.shown)
		}
	}
	return all, nil
}

// CreatePod runs work at the site that a Pod names, or at the roomiest connected site that its nodeSelector matches.
// A Pod has no expiry.
func (s *Service) CreatePod(ctx context.Context, who user.Info, pod *corev1.Pod, work runapi.Work, dryRun bool) (*Pod, []string, error) {
	id := newID()
	t := target{site: pod.Spec.NodeName, selector: labels.SelectorFromSet(pod.Spec.NodeSelector)}
	if t.site == "" {
		t.count = 1
	}
	r, notes, err := s.create(ctx, who, record{ID: id, Name: runapi.Suffixed(pod.Name, id[6:11]), AtOnce: 1, Work: work, Pod: pod}, t, dryRun)
	if err != nil {
		return nil, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(r.shown, s.podOf(r, time.Now())), notes, nil
}

// DeletePod cancels a Pod's run. The Pod stays until its site has stopped it, unless force is set.
func (s *Service) DeletePod(ctx context.Context, who user.Info, p *Pod, force, dryRun bool) (*Pod, error) {
	if !s.Allows(s.cfg.Scope(who), access.Operate, p.Site) {
		return nil, refuse(http.StatusForbidden, fmt.Errorf("%s is not an operator of site %s", who.GetName(), p.Site), "ask an administrator for that role")
	}
	var r *run
	s.mu.Lock()
	if i := slices.IndexFunc(s.runs, func(r *run) bool { return r.id == p.ID }); i >= 0 {
		r = s.runs[i]
	}
	s.mu.Unlock()
	if r == nil || dryRun {
		return p, nil
	}
	err := s.change(ctx, r, func(rec *record) error {
		now := time.Now().UTC()
		rec.Cancelled, rec.Deleted, rec.Forced = cmp.Or(rec.Cancelled, now), cmp.Or(rec.Deleted, now), rec.Forced || force
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.cfg.Audit("run.delete", who.GetName(), "run", p.Run, "site", p.Site, "force", force)
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(r.shown, p), nil
}
