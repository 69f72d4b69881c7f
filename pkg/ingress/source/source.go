// Package source is the contract between the ingress controller and the APIs that describe routes: Ingress and Gateway
// API.
//
// A Source turns its objects into Frontends. The controller runs on every node: it assigns ports to the frontends,
// loads their listeners into the node's proxy and, on the leader, lets each Source write status.
package source

import (
	"context"
	"errors"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/pkg/ingress/htpasswd"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// Source is one API that describes routes.
type Source interface {
	// Run watches the source's objects until ctx ends. It calls synced once it knows them all, or knows that its kinds
	// are not installed, and changed after every later change. The controller leaves the proxy's table as it is until
	// all sources are synced. Run may be called again after it has returned.
	Run(ctx context.Context, synced, changed func()) error

	// Translate builds the frontends from the cached objects, without I/O. The controller calls it from one goroutine,
	// after any change to the source, a Service, an EndpointSlice, a node or a certificate. Every node must get the same
	// result from the same objects.
	Translate(Resolver) Translation
}

// Translation is the result of Source.Translate.
type Translation struct {
	Frontends []Frontend

	// WriteStatus writes the status of the translated objects where it differs; it may be nil. Only the leader calls it,
	// after its proxy has loaded the frontends, and concurrently with later calls of Translate. exposures has an entry for
	// each frontend, by name. After an error the controller retries with the newest translation.
	WriteStatus func(ctx context.Context, exposures map[string]Exposure) error
}

// Frontend is a set of listeners that share their addresses: one Gateway, or all Ingresses together.
//
// A frontend gets its ports on the nodes and the VIP only if all of them are free. Otherwise it is served at a cluster
// IP of its own. A frontend without listeners takes nothing and gets no address.
type Frontend struct {
	Name    string    // unique in the site and fit for messages, for example "Gateway shop/main"
	Created time.Time // when two new frontends want one port, the older gets it
	OfTeams bool      // only teams have routes here, so the platform may take the ports
	// Listeners have the port that clients connect to in Port, at most one listener for each port. The controller sets
	// Name, Address and PublicPort, and changes Port if necessary.
	Listeners []route.Listener
}

// Exposure is where a frontend is served.
type Exposure struct {
	// Addresses are the VIP and the nodes that listen for the frontend, or its cluster IP if Conflict is set. The list is
	// empty until a node listens.
	Addresses []netip.Addr
	// Conflict says which port is not free on the nodes, and what holds it. It is empty if the frontend has its ports.
	Conflict string
	// Problem says why Addresses is empty, if that is more than a matter of waiting.
	Problem string
}

// Resolver looks up what routes refer to. The caller checks first that a reference is permitted.
type Resolver interface {
	// Backend resolves a TCP port of a Service, by number or name, to the endpoints that this node should use. The
	// backend has weight 1, and the protocol of the port's appProtocol. A Service without ready endpoints is not an error.
	// Errors: ErrNoService, ErrNoPort; for an ExternalName also ErrPending, or why the name has no address.
	Backend(service types.NamespacedName, port intstr.IntOrString) (route.Backend, error)

	// Host resolves a DNS name or an address as Backend resolves an ExternalName. inCluster reports a Service's name that
	// leads to its own endpoints.
	Host(name string, port uint16) (b route.Backend, inCluster bool, err error)

	// Users returns the users of basic authentication, and has the leader copy them as Certificate does. An error beside
	// users describes entries that were left out. Only the leader reports another error than ErrPending.
	Users(secret UserSecret) (htpasswd.Users, error)

	// ClientCAs returns the bundle of package clientca for a Secret, with the same copying and errors as Users.
	ClientCAs(secret types.NamespacedName) (string, error)

	// Service returns the cached Service, which must not be changed, or nil.
	Service(name types.NamespacedName) *corev1.Service

	// Certificate returns the key pair in a Secret; the caller sets Hosts. The call also makes the leader copy that key
	// pair to where all nodes can read it, so call it for permitted references only.
	// Errors: ErrNoSecret, ErrInvalidSecret, ErrPending. Only the leader reads the Secret itself, so other nodes report
	// ErrPending for all three.
	Certificate(secret types.NamespacedName) (route.Certificate, error)

	// SiteCertificate returns the site CA's certificate for a host, or for the site's addresses if host is AnyHost. If
	// there is none yet, the leader issues one and another translation follows.
	SiteCertificate(host route.Host) (route.Certificate, bool)

	// SiteCA returns the certificate of the site CA in PEM, or "" if there is none yet.
	SiteCA() string

	// PortUser names a Service or pod that takes a TCP port on a node, or returns "". The Services of teams count
	// only withTeams, because they give way to the platform.
	PortUser(port uint16, withTeams bool) string

	// Teams tells the objects of teams from the platform's.
	Teams() owner.Teams
}

// UserSecret names a Secret with the users of basic authentication.
type UserSecret struct {
	Name types.NamespacedName
	Map  bool // each key is a user and holds a hash; otherwise the key auth holds an htpasswd file
}

func (s UserSecret) String() string {
	if s.Map {
		return s.Name.String() + " (auth-map)"
	}
	return s.Name.String()
}

// Errors of a Resolver, which wraps them in a message that names the object.
var (
	ErrNoService     = errors.New("does not exist")
	ErrNoPort        = errors.New("has no such TCP port")
	ErrNoSecret      = errors.New("does not exist")
	ErrInvalidSecret = errors.New("has no valid key pair in tls.crt and tls.key")
	ErrPending       = errors.New("has not reached this node yet") // another translation follows
)
