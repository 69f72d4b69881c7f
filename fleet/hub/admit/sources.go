package admit

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/source/pull"
)

// secretParameter matches the query of a URL that carries a token or a signature.
var secretParameter = regexp.MustCompile(`(?i)[?&][^=&]*(token|secret|passw|credential|key|auth|sig|jwt)[^=&]*=[^&]`)

// refuseSecretInURL keeps credentials out of a Source, which every viewer reads. A URL that is stored already passes.
// old is nil for a new Source.
func refuseSecretInURL(ctx context.Context, source, old *unstructured.Unstructured) error {
	address, _, _ := unstructured.NestedString(source.Object, "spec", "url") // the schema reports another type
	clean := pull.WithoutCredentials(address)
	if clean == address {
		return nil
	}
	if err := auditWithURL(ctx, source, clean); err != nil {
		return err
	}
	if withoutQuery, _, _ := strings.Cut(address, "?"); withoutQuery == clean && !secretParameter.MatchString(address) {
		return nil
	}
	const problem = "everyone who may read this Source can read the login or token in its URL: remove it there, and put it into the Secret " +
		"of spec.secretRef or, for an archive, into a Secret of type fleet.atoll.dev/host"
	if old != nil {
		if stored, _, _ := unstructured.NestedString(old.Object, "spec", "url"); stored == address {
			warning.AddWarning(ctx, "", problem)
			return nil
		}
	}
	return apierrors.NewInvalid(source.GroupVersionKind().GroupKind(), source.GetName(), field.ErrorList{field.Forbidden(field.NewPath("spec", "url"), problem)})
}

// auditWithURL gives the audit event the object with another URL, in place of the request's body.
func auditWithURL(ctx context.Context, source *unstructured.Unstructured, clean string) error {
	logged := source.DeepCopy()
	logged.SetManagedFields(nil)
	unstructured.RemoveNestedField(logged.Object, "metadata", "annotations", corev1.LastAppliedConfigAnnotation)
	if err := unstructured.SetNestedField(logged.Object, clean, "spec", "url"); err != nil {
		return err
	}
	body, err := logged.MarshalJSON()
	if err != nil {
		return err
	}
	audit.LogRequestPatch(ctx, body)
	return nil
}

// warnOfIgnoredFields names the fields that a source of this type does not read. They are not refused, because
// released versions accepted them, and a source whose type has changed may still have them.
func warnOfIgnoredFields(ctx context.Context, spec api.SourceSpec) {
	hosted, git, archive := spec.Type == "Hosted", spec.Type == "Git", spec.Type == "Archive"
	for _, f := range []struct {
		name    string
		ignored bool
		remedy  string
	}{
		{"branch", archive && spec.Branch != "" && spec.Branch != "main", "remove it"}, // main is the schema's default
		{"interval", !git && spec.Interval != nil, "remove it; only a source of type Git is polled"},
		{"webhookSecretRef", !git && spec.WebhookSecretRef != "", "remove it; only a source of type Git takes webhooks"},
		{"checksum", !archive && spec.Checksum != "", "remove it; to accept only signed commits, set spec.verify"},
		{"secretRef", hosted && spec.SecretRef != "", "remove it; users push with their own tokens"},
		{"secretRef", archive && spec.SecretRef != "", "put the login into a Secret of type fleet.atoll.dev/host"},
	} {
		if f.ignored {
			warning.AddWarning(ctx, "", fmt.Sprintf("spec.%s has no effect on a source of type %s: %s", f.name, spec.Type, f.remedy))
		}
	}
	if hosted && spec.MaxBytes > 0 {
		warning.AddWarning(ctx, "", "spec.maxBytes does not limit pushes, only what a region fetches from its parent: remove it elsewhere")
	}
}
