package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/pathmtu"
	component "github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/unlock"
)

// diskHubGuest tells the disk how this server reaches its hub, for the time when the settings are locked away.
func diskHubGuest(cfg config.Config, disk *unlock.Disk) node.Guest {
	return func(host node.Host) ([]component.Component, func() []error, error) {
		hub := strings.TrimSuffix(cfg.Hub, "/")
		roots, err := readRoots("hub-ca-file", cfg.HubCAFile)
		if err != nil {
			return nil, nil, err
		}
		disk.UseHub(func() (unlock.HubRoute, bool) {
			id, err := enrol.ReadIdentity(hubIdentityFile(host.DataDir), hub)
			client := enrol.Client{URL: hub, Roots: roots}.For(id)
			address, invalid := url.Parse(client.URL)
			if invalid != nil {
				return unlock.HubRoute{}, false
			}
			route := unlock.HubRoute{URL: client.URL, Site: id.Site, Roots: [][]byte{id.Roots, client.Roots}, Proxy: cfg.HubProxy.Reveal()}
			policy := host.Egress()
			if policy.Route.CAs != "" {
				route.Roots = append(route.Roots, []byte(policy.Route.CAs))
			}
			if proxy, _ := policy.Proxy(&http.Request{URL: address}); proxy != nil && route.Proxy == "" {
				route.Proxy = proxy.String()
			}
			return route, err == nil && id.Enrolled()
		})
		return nil, func() []error { return nil }, nil
	}
}

// callHubForDisk is an unlock.HubClient.
func callHubForDisk(ctx context.Context, route unlock.HubRoute, request *diskkey.Request) (body []byte, err error) {
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return nil, err
		}
	}
	return callHubAt(ctx, route, diskkey.HubPath, body)
}

// pleadAtHub is an unlock.PleaClient.
func pleadAtHub(ctx context.Context, route unlock.HubRoute, plea diskkey.Plea) ([]byte, error) {
	body, err := json.Marshal(plea)
	if err != nil {
		return nil, err
	}
	return callHubAt(ctx, route, diskkey.PetitionPath, body)
}

// callHubAt posts body, or makes a GET request if body is nil.
func callHubAt(ctx context.Context, route unlock.HubRoute, path string, body []byte) (_ []byte, err error) {
	method, trust := http.MethodGet, proof.Trust
	if body != nil {
		// A locked node cannot correct its clock, and the secrecy of a share or a grant does not depend on TLS.
		method, trust = http.MethodPost, proof.TrustAtAnyTime
	}
	transport := &http.Transport{DialContext: pathmtu.Least.Dial, DisableKeepAlives: true}
	if transport.TLSClientConfig, err = trust(route.URL, route.Roots...); err != nil {
		return nil, err
	}
	if route.Proxy != "" {
		proxy, err := url.Parse(route.Proxy)
		if err != nil { // not wrapped, because the error would quote a password
			return nil, errors.New("the proxy's address is malformed")
		}
		transport.Proxy = http.ProxyURL(proxy)
	}
	r, err := http.NewRequestWithContext(ctx, method, route.URL+path+route.Site, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("reach %s: %w", route.URL, err)
	}
	defer func() { _ = response.Body.Close() }()
	if body, err = io.ReadAll(io.LimitReader(response.Body, diskkey.MaxMessageBytes)); err != nil || response.StatusCode == http.StatusOK {
		return body, err
	}
	var problem wire.Problem
	if json.Unmarshal(body, &problem) != nil || problem.Detail == "" {
		return nil, fmt.Errorf("the hub answers %s", response.Status)
	}
	return nil, errors.New(problem.Detail)
}
