package admit

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/alert/notify"
	"github.com/atollhq/atoll/fleet/hub/objects"
)

// maxReceivers bounds the queues that the hub stores, and the work of a pass.
const maxReceivers = 64

// validateReceiver checks what the schema cannot, or only by quoting a URL that may be a credential.
func (p *Plugin) validateReceiver(ctx context.Context, a admission.Attributes, r *api.Receiver) error {
	spec := field.NewPath("spec")
	errs := checkSelector(r.Spec.Selector)
	if url := notify.SpecURL(&r.Spec); url != "" {
		path := spec.Child("webhook", "url")
		if r.Spec.Webhook == nil {
			path = spec.Child("alertmanager", "url")
		}
		if err := notify.CheckURL(url); err != nil {
			errs = append(errs, field.Invalid(path, field.OmitValueType{}, err.Error()))
		}
	}
	if len(r.Name) > validation.DNS1123LabelMaxLength {
		errs = append(errs, field.TooLong(field.NewPath("metadata", "name"), r.Name, validation.DNS1123LabelMaxLength))
	}
	if ref := r.Spec.SecretRef; ref != "" && len(validation.IsDNS1123Subdomain(ref)) > 0 {
		errs = append(errs, field.Invalid(spec.Child("secretRef"), field.OmitValueType{}, "must be the name of a Secret in namespace "+objects.SecretsNamespace))
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(a.GetKind().GroupKind(), r.Name, errs)
	}
	if a.GetOperation() != admission.Create {
		return nil
	}
	all, err := p.Rollouts.Objects.Resource(objects.Receivers).List(ctx, metav1.ListOptions{})
	if err == nil && len(all.Items) >= maxReceivers {
		return forbidden(a, fmt.Errorf("a hub has at most %d receivers: send to an Alertmanager, and route there", maxReceivers))
	}
	return err
}
