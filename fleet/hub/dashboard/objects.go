package dashboard

import (
	"context"
	"net/http"
	"time"
)

// AppObjects are the live objects of one app at one site.
type AppObjects struct {
	// App is the site's last report.
	App SiteApp `json:"app"`
	// Unavailable says why the objects cannot be read. Notes say what the list may lack.
	Unavailable string   `json:"unavailable,omitempty"`
	Notes       []string `json:"notes,omitempty"`
	// Objects has each owner before its dependents, and Events the newest event first.
	Objects []Object      `json:"objects,omitempty"`
	Events  []ObjectEvent `json:"events,omitempty"`
	// Operates is set if the viewer's grants cover a restart. The site's RBAC still decides.
	Operates bool `json:"operates,omitempty"`
}

// Object is a summary of a Kubernetes object.
type Object struct {
	// Key is KIND[.GROUP]/NAMESPACE/NAME.
	Key       string `json:"key"`
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	// Path is the object's path in the site's API. An object that was not read, such as a Secret, has none.
	Path string `json:"path,omitempty"`
	// Depth counts the object's owners.
	Depth int `json:"depth"`
	// State is ready, progressing, failed, terminating, missing or unread.
	State      string    `json:"state"`
	Detail     string    `json:"detail,omitempty"`
	Created    time.Time `json:"created,omitzero"`
	Containers []string  `json:"containers,omitempty"`
}

// ObjectEvent is a Kubernetes event about the Object with the key Object.
type ObjectEvent struct {
	Object  string    `json:"object"`
	At      time.Time `json:"at"`
	Warning bool      `json:"warning,omitempty"`
	Reason  string    `json:"reason"`
	Message string    `json:"message"`
	Count   int32     `json:"count,omitempty"`
}

// objectReader is a Backend that reads a site's objects with the rights of a token's user.
type objectReader interface {
	Objects(ctx context.Context, token, site, app string) (*AppObjects, error)
}

func (d *Dashboard) objects(w http.ResponseWriter, r viewing) {
	site := r.PathValue("name")
	backend, reads := d.cfg.Backend.(objectReader)
	if !reads || d.visible(r, site) != nil {
		d.fail(w, ErrNotFound)
		return
	}
	objects, err := backend.Objects(r.Context(), r.token, site, r.PathValue("app"))
	if err != nil {
		d.fail(w, err)
		return
	}
	answer(w, r.Request, objects)
}
