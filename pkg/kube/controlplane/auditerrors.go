package controlplane

import (
	"net/http"
	"slices"

	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
)

// withoutQuotedBodies omits the error message wherever the policy omits the body. The error for an invalid patch quotes
// the whole patched object, including a Secret's values.
type withoutQuotedBodies struct{ audit.Backend }

func (b withoutQuotedBodies) ProcessEvents(events ...*auditinternal.Event) bool {
	events = slices.Clone(events)
	for i, e := range events {
		status := e.ResponseStatus
		if e.Level != auditinternal.LevelMetadata || status == nil || status.Message == "" {
			continue
		}
		if status.Code == http.StatusUnauthorized || status.Code == http.StatusForbidden {
			continue // the reason for a refusal belongs in the log
		}
		events[i] = e.DeepCopy()
		events[i].ResponseStatus.Message, events[i].ResponseStatus.Details = "", nil
	}
	return b.Backend.ProcessEvents(events...)
}
