package controlplane

import (
	"encoding/json"

	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
)

// anyPatch is an audit log that takes patches which are no JSON, and writes them as a string. Upstream calls every patch JSON, and then cannot write the
// event of a server-side apply in YAML: whoever sends one would change things without a trace.
type anyPatch struct{ audit.Backend }

func (b anyPatch) ProcessEvents(events ...*auditinternal.Event) bool {
	written := make([]*auditinternal.Event, len(events))
	for i, e := range events {
		if o := e.RequestObject; o != nil && !json.Valid(o.Raw) {
			e = e.DeepCopy()
			e.RequestObject.Raw, _ = json.Marshal(string(o.Raw)) // fails for no string
		}
		written[i] = e
	}
	return b.Backend.ProcessEvents(written...)
}
