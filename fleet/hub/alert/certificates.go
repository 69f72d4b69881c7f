package alert

import (
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	certexpiry "github.com/atollhq/atoll/internal/contract/expiry"
)

// expiryCriticalWithin is when the warning about a certificate becomes critical.
const expiryCriticalWithin = 7 * 24 * time.Hour

// AppendCertificates appends the owner's certificates that a site reports as expiring.
func AppendCertificates(found []Finding, site *api.Site, now time.Time) []Finding {
	st := &site.Status
	if st.Trade == nil || (st.Phase != api.PhaseConnected && st.Phase != api.PhaseAway) {
		return found
	}
	for _, c := range st.Certificates {
		f := expiring(certexpiry.Certificate{Source: c.Source, Name: c.Name, NotAfter: c.NotAfter.Time, Remedy: c.Remedy}, now)
		f.Site, f.Labels, f.Stale = site.Name, site.Labels, st.Phase == api.PhaseAway
		found = append(found, f)
	}
	return found
}

// expiring has the source as its cause, so that the same Secret at a thousand sites makes one alert.
func expiring(c certexpiry.Certificate, now time.Time) Finding {
	return Finding{
		Key: Key{Type: alertapi.CertificateExpiring, Subject: c.Source}, Cause: c.Source, Text: c.Text(now), Remedy: c.Remedy,
		Critical: c.NotAfter.Sub(now) < expiryCriticalWithin,
	}
}
