package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/coredns/caddy"

	"github.com/atollhq/atoll/internal/contract/corefile"
)

const (
	probeTimeout = 5 * time.Second
	probeAddress = "192.0.2.1"
	// probeZone stands in for the cluster, so that a trial needs no API.
	probeZone = "@ 5 IN SOA ns admin 1 60 60 60 5\nkubernetes.default.svc 5 IN A " + probeAddress + "\n"
)

// composedLine is a position in the composed Corefile, which no user has seen.
var composedLine = regexp.MustCompile(`Corefile:\d+ - (Error during parsing: )?`)

// trial runs additions in a CoreDNS of their own on a free port. They pass when it starts and still resolves a name
// of the cluster, which a template or a rewrite that matches too much would prevent.
func (b base) trial(ctx context.Context, state string, additions []parsed) error {
	instance, err := b.startTrial(state, additions)
	if err != nil {
		return errors.New(composedLine.ReplaceAllString(err.Error(), ""))
	}
	defer stop(instance)
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	name := "kubernetes.default.svc." + b.Domain + "."
	addrs, _ := resolverOf(instance).LookupNetIP(ctx, "ip4", name) // the error would name the host's servers
	if !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap().String() == probeAddress }) {
		return fmt.Errorf("the cluster's own names, such as %s, would no longer resolve", name)
	}
	return nil
}

func (b base) startTrial(state string, additions []parsed) (*caddy.Instance, error) {
	zone := filepath.Join(state, "probe.zone")
	if data, _ := os.ReadFile(zone); string(data) != probeZone { // a full disk must not fail later trials
		if err := os.WriteFile(zone, []byte(probeZone), 0o600); err != nil {
			return nil, err
		}
	}
	cluster := corefile.Directive{Name: "file", Args: []string{zone, b.Domain}, Body: [][]string{{"reload", "0"}}}
	text, _ := b.compose(0, cluster, additions)
	return start(text)
}

func resolverOf(instance *caddy.Instance) *net.Resolver {
	server := instance.Servers()[0].LocalAddr().String()
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "udp", server)
	}}
}

// start turns a panic into an error, because some plugins panic on arguments that they do not expect.
func start(text string) (instance *caddy.Instance, err error) {
	defer func() {
		if r := recover(); r != nil {
			instance, err = nil, fmt.Errorf("CoreDNS cannot load it: %v", r)
		}
	}()
	registerBoundary()
	if instance, err = caddy.Start(input(text)); err != nil {
		instance.ShutdownCallbacks() // plugins start goroutines while they are set up
		return nil, err
	}
	return instance, nil
}

func stop(instance *caddy.Instance) {
	_ = instance.Stop() // it logs what fails
	instance.ShutdownCallbacks()
}

func input(text string) caddy.Input {
	return caddy.CaddyfileInput{Contents: []byte(text), Filepath: "Corefile", ServerTypeName: "dns"}
}
