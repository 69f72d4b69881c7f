package hub

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/internal/objects"
)

// mayCreate refuses windows and freezes: rollouts do not look at them yet, and who has made one relies on it.
func mayCreate(a admission.Attributes) error {
	if a.GetResource().Resource != "windows" {
		return nil
	}
	return apierrors.NewForbidden(a.GetResource().GroupResource(), a.GetName(),
		errors.New("rollouts do not keep to windows and freezes yet: hold them for that time with `atoll fleet rollout hold`"))
}

// mayDelete keeps the releases and rollouts that say what sites are to run. Without them nothing that is pushed goes anywhere, and new sites get
// something old. What the hub does not need, it removes by itself.
func (s steering) mayDelete(ctx context.Context, a admission.Attributes) error {
	at := a.GetResource().GroupResource()
	if at != objects.Rollouts.GroupResource() && at != objects.Releases.GroupResource() || a.GetUserInfo().GetName() == user.APIServerUser {
		return nil
	}
	if a.GetName() == "" {
		return apierrors.NewForbidden(at, "", errors.New("the fleet needs some of them: name those that are to go"))
	}
	client := s.p.objects
	var err error
	w := &rollouts{p: s.p}
	if w.history, err = w.read(ctx, client); err != nil || len(w.history) == 0 {
		return err
	}
	release := a.GetName()
	if at == objects.Rollouts.GroupResource() {
		o, err := client.Resource(objects.Rollouts).Get(ctx, a.GetName(), metav1.GetOptions{})
		if err != nil {
			return err
		}
		r, err := rollingOf(o)
		if err != nil || r == nil {
			return err
		}
		release = r.spec.Release
	}
	number, ok := numberOf(release)
	if !ok || number < w.history[0].number && !w.needed()[release] {
		return nil
	}
	return apierrors.NewForbidden(at, a.GetName(), fmt.Errorf("it says what sites are to run: to stop %s, use `atoll fleet rollout hold`, to go back, `atoll fleet rollout undo`", release))
}
