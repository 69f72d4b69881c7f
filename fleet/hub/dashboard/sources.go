package dashboard

import (
	"context"
	"net/http"
	"time"
)

// Source is a repository or an archive that the hub reads. The fields are described at api.Source.
type Source struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	URL       string `json:"url,omitempty"` // without credentials
	Branch    string `json:"branch,omitempty"`
	Path      string `json:"path,omitempty"`
	Interval  string `json:"interval,omitempty"`
	Webhook   bool   `json:"webhook,omitempty"`
	Verified  bool   `json:"verified,omitempty"`
	Suspended bool   `json:"suspended,omitempty"`

	State         string     `json:"state,omitempty"`
	Message       string     `json:"message,omitempty"`
	Commit        string     `json:"commit,omitempty"`
	Release       string     `json:"release,omitempty"`
	SignedBy      string     `json:"signedBy,omitempty"`
	FetchedAt     *time.Time `json:"fetchedAt,omitempty"`
	RefusedCommit string     `json:"refusedCommit,omitempty"`
	RefusedReason string     `json:"refusedReason,omitempty"`
}

// sourceLister is a Backend that lists the Sources that a token's user may read.
type sourceLister interface {
	Sources(ctx context.Context, token string) ([]Source, error)
}

func (d *Dashboard) sources(w http.ResponseWriter, r viewing) {
	backend, lists := d.cfg.Backend.(sourceLister)
	if !lists {
		answer(w, r.Request, []Source{})
		return
	}
	sources, err := backend.Sources(r.Context(), r.token)
	if err != nil {
		d.fail(w, err)
		return
	}
	answer(w, r.Request, sources)
}
