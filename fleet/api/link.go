package api

import (
	"cmp"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// SiteLink is the link that a site last used to reach the hub.
// +k8s:openapi-gen=true
type SiteLink struct {
	// Address is the site's address as the hub sees it.
	Address string `json:"address,omitempty"`
	// Interface is the outgoing interface of the node that connects to the hub.
	Interface string `json:"interface,omitempty"`
	// Metered is set while the site is on its backup link.
	Metered bool `json:"metered,omitempty"`
	// Message says how the site recognised its backup link, and what is paused.
	Message string `json:"message,omitempty"`
	// Since is when Metered last changed, by the hub's clock.
	Since *metav1.Time `json:"since,omitempty"`
}

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteLink) OpenAPIModelName() string { return modelPrefix + "SiteLink" }

// TakeLink records the uplink of a report, which is nil for a site without spec.uplink.
func (s *SiteStatus) TakeLink(u *wire.Uplink, now time.Time) {
	if u == nil {
		s.Link = nil
		return
	}
	next := SiteLink{Address: u.Address, Interface: u.Interface, Metered: u.Metered, Message: u.Message}
	next.Since = &metav1.Time{Time: now.UTC().Truncate(time.Second)}
	if s.Link != nil && s.Link.Metered == u.Metered {
		next.Since = s.Link.Since
	}
	if s.Link == nil || *s.Link != next {
		s.Link = &next
	}
}

// BackupLink says that the site is on its backup link and what is paused, or returns "".
func (s *SiteStatus) BackupLink() string {
	if s.Link == nil || !s.Link.Metered {
		return ""
	}
	return cmp.Or(s.Link.Message, "the site is on its backup link")
}
