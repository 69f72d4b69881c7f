package admit

import (
	"errors"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// validateHostUpdate also refuses changes that would have no effect, because sites and waves are chosen once.
func validateHostUpdate(a admission.Attributes, o *api.HostUpdate) error {
	errs := checkSelector(o.Spec.Selector)
	for i, w := range o.Spec.Waves {
		path := field.NewPath("spec", "waves").Index(i).Child("selector")
		errs = append(errs, metavalidation.ValidateLabelSelector(w.Selector, metavalidation.LabelSelectorValidationOptions{}, path)...)
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(a.GetKind().GroupKind(), o.Name, errs)
	}
	raw, ok := a.GetOldObject().(*unstructured.Unstructured)
	if !ok {
		return nil
	}
	old, err := kinds.Decode[api.HostUpdate](raw)
	if err != nil {
		return err
	}
	old.Spec.Hold, old.Spec.Promote, old.Spec.Reason = o.Spec.Hold, o.Spec.Promote, o.Spec.Reason
	if !apiequality.Semantic.DeepEqual(old.Spec, o.Spec) {
		return forbidden(a, errors.New("only hold, promote and reason can change: create another host update"))
	}
	return nil
}
