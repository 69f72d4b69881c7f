package parent

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

var errToken = remedy.Wrap(errors.New("the parent does not know this region's token"),
	"at the parent, run `atoll fleet hub add NAME`, or `atoll fleet hub set NAME --new-token`")

func (p *Parent) newLink() *link {
	l := &link{channel: channel.NewListener(channel.ListenerConfig{
		Authenticate: p.authenticate, Silence: 2 * regionapi.Silence, Log: p.cfg.Log,
		Handler: func(name string, _ wire.Hello) http.Handler { return p.cfg.Serve(name) },
		Changed: func(name string, _ bool, _ wire.Hello) {
			if r := p.find(name); r != nil {
				loop.Wake(r.wakes)
			}
		},
	})}
	l.reach = p.newReach(l.channel.Client().Transport)
	return l
}

func (p *Parent) serveChannel(w http.ResponseWriter, r *http.Request) {
	if l := p.currentLink(); l != nil {
		l.channel.ServeHTTP(w, r)
		return
	}
	httpjson.WriteProblem(w, http.StatusForbidden, errToken)
}

// authenticate accepts the holder of a region's key, and binds the key to the first hub that shows it. Two hubs with
// one token would replace each other's sites at the parent every few seconds.
func (p *Parent) authenticate(request *http.Request, leaf *x509.Certificate, hello wire.Hello) (string, error) {
	key, _ := leaf.PublicKey.(ed25519.PublicKey)
	r := p.find(leaf.Subject.CommonName)
	if r == nil || len(key) == 0 {
		return "", errToken
	}
	var bound string
	var known bool
	p.update(func() { known, bound = bytes.Equal(r.Key, key), r.HubID })
	switch {
	case !known:
		return "", errToken
	case hello.Node == "" || len(hello.Node) > 64 || hello.Node == p.cfg.HubID:
		return "", remedy.Wrap(errors.New("a region must be another hub than its parent"), "give the region a data directory of its own")
	case hello.Node == bound:
		return r.name, p.refuseCopy(r)
	}
	err := p.edit(request.Context(), r, func(rec *record) error {
		if rec.HubID != "" || !bytes.Equal(rec.Key, key) {
			return remedy.Wrap(errors.New("another hub has connected with this token"),
				"add this hub under another name, or replace the other with `atoll fleet hub set %s --new-token`", r.name)
		}
		rec.HubID = hello.Node
		return nil
	})
	if err == nil {
		p.cfg.Audit("region.join", "system:region:"+r.name, "region", r.name)
	}
	return r.name, err
}

// refuseCopy leaves the connection to the hub that has it, for as long as that hub answers. A restored copy has the
// same ID, and would otherwise take turns with the live hub in showing its sites.
func (p *Parent) refuseCopy(r *region) error {
	l := p.currentLink()
	if l == nil {
		return errStarting
	}
	if l.channel.Check(r.name, 3*time.Second); !l.channel.Online(r.name) {
		return nil
	}
	p.update(func() { r.copySeen = time.Now() })
	return remedy.Wrap(errors.New("another copy of this hub is connected"), "stop one of the two; start a trial restore without --parent")
}
