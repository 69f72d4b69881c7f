package agenttest

import (
	"cmp"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
)

// JoinSecrets makes the hub send wire.Desired.JoinedSecrets to a site that asks. They are sealed to recipient, or to
// the site's own key if that is empty. Until the call the hub ignores the query, as an older one does.
func (h *Hub) JoinSecrets(recipient string) { h.joinFor.Store(&recipient) }

func (h *Hub) signFor(r *http.Request, d *wire.Desired) (wire.Envelope, error) {
	to := h.joinFor.Load()
	if to == nil || r.URL.RawQuery != wire.QueryJoinedSecrets {
		return h.sign(d)
	}
	joined, recipient := secrets.Joined{Site: d.Site, Bundles: map[wire.Digest][]secrets.Value{}}, ""
	err := h.eachSecrets(d, func(a *wire.App, doc secrets.Document, own string) error {
		joined.Bundles[a.Bundle], recipient = doc.Values, cmp.Or(*to, own)
		return nil
	})
	if err == nil && len(joined.Bundles) > 0 {
		d.JoinedSecrets, err = secrets.SealJoined(joined, recipient)
	}
	if err != nil {
		return wire.Envelope{}, err
	}
	return wire.SealDesired(d, h.key)
}
