package preflight

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
)

// Stamp tells whether an object has changed between two scans, and which app has changed it.
type Stamp struct {
	// Version covers only what matters to pods. It is never derived from a Secret's data.
	Version string
	// App made the last write. It is empty after a write by hand.
	App string
}

func digest(content ...any) string {
	data, _ := json.Marshal(content) // API types always encode
	return wire.DigestOf(data).Short()
}

// lastWriter returns the app that was the last to write a field whose name contains the given text, or "". Times are
// in whole seconds, and a tie counts as a write by hand.
func lastWriter(o *metav1.ObjectMeta, field string) (app string) {
	var byApp, byHand time.Time
	for _, entry := range o.ManagedFields {
		fields, _ := json.Marshal(entry.FieldsV1) // is JSON already
		if entry.Subresource != "" || entry.Time == nil || !bytes.Contains(fields, []byte(field)) {
			continue
		}
		manager, name, shared := strings.Cut(entry.Manager, "/") // each app labels a namespace under its own name
		if !shared {
			name = o.Labels[takeover.LabelApp]
		}
		switch at := entry.Time.Time; {
		case manager != takeover.FieldManager && at.After(byHand):
			byHand = at
		case manager == takeover.FieldManager && at.After(byApp):
			byApp, app = at, name
		}
	}
	if !byApp.After(byHand) {
		return ""
	}
	return app
}

func (s *scan) stamp(kind string, o *metav1.ObjectMeta, content ...any) string {
	version := digest(content...)
	s.Stamps[ObjectOf(kind, o.Namespace, o.Name)] = Stamp{version, lastWriter(o, "")}
	return version
}
