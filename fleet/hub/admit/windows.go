package admit

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/rulecheck"
)

func isDeclared(window runtime.Object) bool {
	o, ok := window.(*unstructured.Unstructured)
	return ok && o.GetLabels()[api.LabelDeclared] != ""
}

// selects reports whether a stored window, which may be nil, has a selector.
func selects(window runtime.Object, selector labels.Selector) bool {
	o, ok := window.(*unstructured.Unstructured)
	if !ok {
		return false
	}
	w, err := kinds.Decode[api.Window](o)
	return err == nil && rulecheck.SelectorOf(w).String() == selector.String()
}

// validateWindow checks what the schema cannot.
func (p *Plugin) validateWindow(ctx context.Context, a admission.Attributes, w *api.Window) error {
	spec := field.NewPath("spec")
	errs := checkSelector(w.Spec.Selector)
	if problem, try := repo.CheckWindow(w); problem != "" {
		errs = append(errs, field.Invalid(spec, field.OmitValueType{}, problem+"; "+try))
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(a.GetKind().GroupKind(), w.Name, errs)
	}
	known, _ := p.Sites.AllRemembered()
	places := make([]rulecheck.Site, len(known))
	for i, s := range known {
		places[i] = rulecheck.Site{Name: s.Name, Labels: s.Labels, TimeZone: s.Spec.TimeZone}
	}
	if selector := rulecheck.SelectorOf(w); !selects(a.GetOldObject(), selector) {
		if text := rulecheck.Typo(selector, places); text != "" {
			return forbidden(a, fmt.Errorf("it %s (%s)", text, rulecheck.TypoRemedy))
		}
	}
	for _, text := range rulecheck.Window(w, places, time.Now()) {
		warning.AddWarning(ctx, "", text)
	}
	if a.GetOperation() != admission.Create {
		return nil
	}
	all, err := p.Rollouts.Windows(ctx)
	if err == nil && len(all) >= wire.MaxWindows {
		return forbidden(a, fmt.Errorf("a fleet has at most %d windows and freezes: delete those that have ended, or let one select several sites", wire.MaxWindows))
	}
	return err
}

// mayOverride lets only an administrator of the whole fleet set a rollout's override, and only with a reason. Whoever
// may steer the rollout may clear it.
func (p *Plugin) mayOverride(a admission.Attributes) error {
	overrides := func(object runtime.Object) (set bool, reason string) {
		if o, ok := object.(*unstructured.Unstructured); ok {
			set, _, _ = unstructured.NestedBool(o.Object, "spec", "override") // the schema has checked the types
			reason, _, _ = unstructured.NestedString(o.Object, "spec", "reason")
		}
		return set, reason
	}
	was, _ := overrides(a.GetOldObject())
	set, reason := overrides(a.GetObject())
	var err error
	switch who := a.GetUserInfo(); {
	case was || !set:
		return nil
	case !p.Gate.Scope(who).Everywhere(access.Administer):
		err = errors.New("overriding windows and freezes takes the admin role for all sites: ask an administrator to run `atoll fleet rollout override`")
	case strings.TrimSpace(reason) == "":
		err = errors.New("overriding windows and freezes needs a reason for the audit log: set spec.reason in the same change")
	default:
		return nil
	}
	return forbidden(a, err)
}
