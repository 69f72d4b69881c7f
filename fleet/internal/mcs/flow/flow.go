// Package flow is the protocol of one TCP connection to an exported Service.
//
// The client opens a stream to the hub, and the hub one to the exporting site, each with the Target in the path. The hub
// adds the Caller, which it has authenticated, and then copies between the two.
package flow

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	// Prefix begins the path of a Target, on a site's channel and on the hub's public port.
	Prefix = wire.PathStreams + "services/"
	// HeaderCaller carries a Caller from the hub. The hub never reads it from a client.
	HeaderCaller = "Atoll-Caller"
	// HeaderSession is the ID by which the audit logs of the hub and the exporting site name a connection.
	HeaderSession = "Atoll-Session"
	// Zone ends the DNS names of imported Services.
	Zone = "svc.clusterset.local"
)

// A client learns within 2 s that it gets no connection. Each hop gives up before the one in front of it, so that the
// more exact reason arrives.
const (
	ClientTimeout = 1800 * time.Millisecond
	HubTimeout    = 1600 * time.Millisecond
	DialTimeout   = 1200 * time.Millisecond // allows for one lost SYN
)

// An idle channel is pinged as seldom as every nine minutes, too seldom for a client that waits for an answer. So while a
// site has connections, the hub probes the site when it is silent, and each side cuts them when the other stays silent.
// One probe a site costs less than one a connection.
const (
	ProbeEvery   = 10 * time.Second
	ProbeTimeout = 20 * time.Second
	HubSilence   = 2*ProbeEvery + ProbeTimeout
)

// Limits of connections that are open at once.
const (
	MaxPerSite   = 900 // imported and exported together; the channel's other streams stay free for shells and tunnels
	MaxPerCaller = 100 // to one site, so that one shop cannot use up the head office's
)

// Target is a port of a Service at a site.
type Target struct {
	Site, Namespace, Service string
	Port                     int32
}

// String returns the target as ParseAddress reads it.
func (t Target) String() string {
	return fmt.Sprintf("%s.%s.%s.%s:%d", t.Site, t.Service, t.Namespace, Zone, t.Port)
}

// Path returns the target as ParsePath reads it.
func (t Target) Path() string {
	return fmt.Sprintf("%s%s/%s/%s/%d", Prefix, t.Site, t.Namespace, t.Service, t.Port)
}

// ParsePath reads Prefix followed by SITE/NAMESPACE/SERVICE/PORT.
func ParsePath(path string) (Target, error) {
	rest, ok := strings.CutPrefix(path, Prefix)
	if parts := strings.Split(rest, "/"); ok && len(parts) == 4 {
		if t, ok := newTarget(parts[0], parts[1], parts[2], parts[3]); ok {
			return t, nil
		}
	}
	return Target{}, errors.New("the path is not " + Prefix + "SITE/NAMESPACE/SERVICE/PORT")
}

// ParseAddress reads SITE.SERVICE.NAMESPACE.svc.clusterset.local:PORT.
func ParseAddress(address string) (Target, error) {
	host, port, _ := strings.Cut(strings.ToLower(address), ":")
	rest, ok := strings.CutSuffix(strings.TrimSuffix(host, "."), "."+Zone)
	if labels := strings.Split(rest, "."); ok && len(labels) >= 3 {
		n := len(labels)
		if t, ok := newTarget(strings.Join(labels[:n-2], "."), labels[n-1], labels[n-2], port); ok {
			return t, nil
		}
	}
	return Target{}, fmt.Errorf("%.300q is not SITE.SERVICE.NAMESPACE.%s:PORT", address, Zone)
}

func newTarget(site, namespace, service, port string) (Target, bool) {
	number, err := strconv.ParseUint(port, 10, 16)
	valid := err == nil && number > 0 && wire.ValidName(site) &&
		len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Label(service)) == 0
	return Target{Site: site, Namespace: namespace, Service: service, Port: int32(number)}, valid //nolint:gosec // 16 bits
}

// Caller is a site or a user of the hub. Exactly one field is set.
type Caller struct{ Site, User string }

// String names the caller in logs and messages.
func (c Caller) String() string {
	if c.Site != "" {
		return "site " + c.Site
	}
	return "user " + c.User
}

// Header returns the value of HeaderCaller.
func (c Caller) Header() string {
	if c.Site != "" {
		return "site:" + c.Site
	}
	return "user:" + url.QueryEscape(c.User)
}

// ParseCaller reads the value of HeaderCaller.
func ParseCaller(header string) (Caller, error) {
	kind, name, _ := strings.Cut(header, ":")
	user, err := url.QueryUnescape(name)
	switch {
	case kind == "site" && wire.ValidName(name):
		return Caller{Site: name}, nil
	case kind == "user" && err == nil && user != "" && len(user) <= 512:
		return Caller{User: user}, nil
	}
	return Caller{}, errors.New("the hub does not say who connects")
}
