package admit

import (
	"context"
	"fmt"

	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/api"
)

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
