package cli

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	component "github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
	"github.com/atollhq/atoll/pkg/version"
)

// siteKeys is where the agent of the fleet keeps its values in the site's datastore.
const siteKeys = "/atoll/fleet"

// hubGuest joins a server to the hub: the parts of the fleet that run in it.
func hubGuest(cfg config.Config) (node.Guest, node.RescueGuest, error) {
	hub := strings.TrimSuffix(cfg.Hub, "/")
	token, err := cfg.HubJoinToken()
	if err != nil {
		return nil, nil, err
	}
	if !token.IsEmpty() {
		if _, _, _, err := enrol.ParseToken(token.Reveal()); err != nil {
			return nil, nil, err
		}
	}
	roots, err := readRoots("hub-ca-file", cfg.HubCAFile)
	if err != nil {
		return nil, nil, err
	}
	var fixedProxy *url.URL
	if !cfg.HubProxy.IsEmpty() {
		if fixedProxy, err = url.Parse(cfg.HubProxy.Reveal()); err != nil {
			return nil, nil, errors.New("hub-proxy is not the address of a proxy")
		}
	}
	most, _ := access.ParseRole(cfg.HubReach) // off is none
	var started atomic.Pointer[agent.Agent]
	rescue := hubRescue(hub, roots, fixedProxy, func() bool { a := started.Load(); return a != nil && a.Status().Leads })
	return func(host node.Host) ([]component.Component, func() []error, error) {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + host.DatastoreSocket}, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
		if err != nil {
			return nil, nil, fmt.Errorf("reach the datastore for the hub's agent: %w", err)
		}
		kv := agent.NewKV(client, siteKeys)
		dir := hubDir(host.DataDir)
		text, made := token.Reveal(), false
		if text == "" {
			text, made = enrol.FromSiteToken(host.SiteToken), true
		}
		name := cfg.HubSite
		if name == "" {
			name = host.SiteName
		}
		log := host.Log.With("component", "fleet-agent")
		leading := func() bool { _, leads := host.Leads(); return leads }
		kube := &rest.Config{Host: host.API, TLSClientConfig: rest.TLSClientConfig{CAFile: host.APIAuthority, CertFile: host.APICertificate, KeyFile: host.APICertificate}}
		core, err := corev1client.NewForConfig(kube)
		if err != nil {
			return nil, nil, err
		}
		routes := hubRoutes{fixed: fixedProxy, egress: host.Egress}
		failover := &egress.Failover{
			Configured: routes.configured, Active: leading, Record: hubRouteRecord{core.Secrets(metav1.NamespaceSystem)},
			Report: host.SettingsUnusable, Log: log,
		}
		extraRoots := func() []byte { return []byte(failover.Route().CAs) }
		hubClient := enrol.Client{URL: hub, Roots: roots, ExtraRoots: extraRoots, Proxy: routes.proxy(failover.Route)}
		var a *agent.Agent
		keeper, err := enrol.NewKeeper(enrol.KeeperConfig{
			Client: hubClient, Token: text, Made: made, Site: name, Node: host.NodeName,
			File: hubIdentityFile(host.DataDir), Shared: agent.Value{KV: kv, Key: "identity"}, Secret: []byte(host.SiteToken),
			Leading: leading, Changed: func() { a.Retry() }, Rekey: host.Rekey, Log: log,
		})
		if err != nil {
			return nil, nil, err
		}
		a, err = agent.New(agent.Config{
			Hub: hub, Roots: roots, Identity: keeper, Node: host.NodeName, Leading: host.Leads, KV: kv, Dir: dir, Reach: most, Log: log,
			Kube: kube, Proxy: routes.proxy(failover.Dial), ExtraRoots: extraRoots, Stager: host.Images,
			Volumes: host.Volumes, Backups: host.Backups, Diagnose: siteDiagnosis(), Sessions: sessionsAndSpares(cfg, host), Trade: wireTrade(host.Trade),
			NodeFlags: flagsForHub(cfg), VirtualIP: host.VirtualIP, HostUpdates: host.HostUpdates, Uplink: host.Uplink, Devices: wireDevices(host.Devices),
			CheckTimeout: host.CheckTimeout, HurryChecks: host.HurryChecks, Uptime: host.Uptime, Operations: host.Operations, Requests: host.Requests,
			Services: siteServices(cfg, core.Nodes(), host.NodeName, host.Audit), PowerGate: host.PowerGate, Datastore: agent.ClusterID(client),
			Versions: wire.Versions{Atoll: version.Version, Kubernetes: version.Of("k8s.io/kubernetes"), Capability: wire.Capability},
		})
		if err != nil {
			return nil, nil, err
		}
		rekeyer, err := hubRekeyer(host.DataDir, a, client)
		if err != nil {
			return nil, nil, err
		}
		rekeyer.Keeper, rekeyer.NoOrders = keeper, most < access.Admin
		started.Store(a)
		failover.Link = a
		host.OfferCertificateHub(certificateHub(a, keeper))
		host.OfferNotes(a.Notes)
		host.OfferBreaches(a.Breaches)
		host.OfferRestartRisk(a.RestartRisk)
		host.OfferFailures(a.Failures)
		host.OfferReleased(a.Released)
		host.OfferUpgradeGate(a.UpgradeGate)
		if host.OfferBackupAttachment != nil {
			host.OfferBackupAttachment(a.Attachment)
			host.OfferBackupHub(volumeapi.BackupHub{
				Transport: a, URL: channel.BaseURL + wire.PathBackups, BytesPerSecond: a.BytesPerSecond, Paused: a.BackupsPaused,
				Site: func() string { id, _ := keeper.Identity(); return id.Site },
			})
		}
		host.OfferTelemetryHub(ship.Hub{Transport: a, URL: channel.BaseURL + wire.PathTelemetry, Online: a.Online, BytesPerSecond: a.BytesPerSecond, LogsPaused: a.LogsPaused})
		host.OfferTime(func(ctx context.Context) (time.Time, error) {
			id, _ := keeper.Identity()
			return hubClient.For(id).Time(ctx)
		})
		host.OfferPrograms(func(sum string) rolling.Source {
			return rolling.Source{
				Client: &http.Client{Transport: a}, URL: agent.ProgramURL(sum), Name: "the hub", Remedy: "put the binary with the SHA-256 " + sum + " into the directory of the hub's --binaries",
			}
		}, a.Online)
		troubles := func() []error {
			out := append(failover.Problems(), a.Troubles()...)
			for _, err := range []error{keeper.Problem(), rekeyer.Problem()} {
				if err != nil {
					out = append(out, fmt.Errorf("hub: %w", err))
				}
			}
			return out
		}
		return []component.Component{keeper, rekeyer, a, failover}, troubles, nil
	}, rescue, nil
}

// readRoots reads the authorities by which the hub is known from the file that a setting names; none when it names none.
func readRoots(setting, file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the authority of the hub: %w", err), "name the file with --%s", setting)
	}
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, remedy.Wrap(fmt.Errorf("read the authority of the hub: %s holds no certificate", file), "name a PEM file with --%s", setting)
	}
	if _, err := x509.ParseCertificate(block.Bytes); err != nil {
		return nil, fmt.Errorf("read the authority of the hub: %w", err)
	}
	return data, nil
}
