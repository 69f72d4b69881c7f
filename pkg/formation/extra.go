package formation

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
)

// Other parts of a server talk to those of other boxes over the same connections, whose two sides have proven key and token: Handle on one
// side, Client with the URL of PathOn on the other.

// transferWithin bounds one request or answer with a body of any size.
const transferWithin = 20 * time.Minute

type extra struct {
	pattern string
	handler http.Handler
}

// Handle adds what boxes may ask of this one, in the patterns of http.ServeMux, below /v1-atoll/. members says that only those may that
// belong to the group of this one; else all boxes that have the token, also in the form for agents. Call it before the component of Parts runs.
func (b *Box) Handle(pattern string, members bool, handler http.Handler) {
	b.extras = append(b.extras, extra{pattern, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if members {
			if err := b.isMember(r); err != nil {
				b.log.Debug("request of a node refused", "path", r.URL.Path, "peer", identity.Short(boxOf(r)), "err", err)
				writeProblem(w, err)
				return
			}
			until := time.Now().Add(transferWithin)
			control := http.NewResponseController(w)
			if err := errors.Join(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
				writeProblem(w, err)
				return
			}
		}
		handler.ServeHTTP(w, r)
	})})
}

// isMember returns nil when the box that asks belongs to the group of this one.
func (b *Box) isMember(r *http.Request) error {
	if err := noAgent(r); err != nil {
		return err
	}
	b.mu.Lock()
	seats := b.seats
	b.mu.Unlock()
	if seats == nil || b.now().Vote != forming.Committed {
		return notReady(errors.New("the datastore does not run yet"))
	}
	has, err := seats.Has(r.Context(), boxOf(r))
	if err == nil && !has {
		err = errors.New("node is not a datastore member")
	}
	if err != nil {
		return notReady(err)
	}
	return nil
}

// Client asks other boxes; their URLs are those of PathOn. It trusts keys, not certificates or clocks.
func (b *Box) Client() *http.Client {
	return &http.Client{Transport: b.http.http.Transport, CheckRedirect: b.http.http.CheckRedirect}
}

// Transfers is Client for requests whose answer comes when the other box has worked on them for minutes, such as on a slow disk. The context of the
// request bounds them. Close its idle connections afterwards.
func (b *Box) Transfers() *http.Client {
	transport := b.http.http.Transport.(*http.Transport).Clone() //nolint:forcetypeassert // newBoxClient makes it
	transport.ResponseHeaderTimeout = 0
	return &http.Client{Transport: transport, CheckRedirect: b.http.http.CheckRedirect}
}

// Caller returns the fingerprint of the box that has sent a request to a handler of Handle.
func Caller(r *http.Request) string { return boxOf(r) }

// PathOn is the URL of a path on the box with this fingerprint, wherever that box is.
func PathOn(box, path string) string { return "https://" + box + path }

// Others lists the servers of the site that were ever seen, without this box.
func (b *Box) Others() []Place {
	self := b.now().Box
	return slices.DeleteFunc(b.dir.list(), func(p Place) bool { return p.Box == self || !p.Server })
}
