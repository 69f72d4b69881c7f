package node

import (
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/security/appcerts"
)

// addAppCertificates must come before the informers and the guests. rights is ready when the API knows its role.
func (n *Node) addAppCertificates(g *run.Group, site *siteServer, rights *run.Handle) {
	c := appcerts.New(appcerts.Config{
		Client: n.asController, Services: n.informers.Core().V1().Services().Informer(), Settings: n.certificateSettings,
		Leads: func() bool { return n.externalDatastore() || site.leads.Settled() }, Now: time.Now, Log: n.log,
	})
	site.certificates = c
	n.settings.OnChange(c.Wake)
	n.advise(c.Problems) // a team's mistake must not show the node as degraded
	g.Add(c, run.Needs(rights), run.Restartable())
}

func (n *Node) certificateSettings() settings.AppCertificates {
	return n.settings.Current().Accepted.Spec.Certificates
}
