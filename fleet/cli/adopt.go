package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/adopt"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

const (
	adoptTokenLifetime = 30 * 24 * time.Hour
	envHubProxy        = "ATOLL_HUB_PROXY"
	maxAgentReplicas   = 5
)

func clusterFlags(more ...cli.Flag) []cli.Flag {
	return hubFlags(append([]cli.Flag{
		&cli.StringFlag{Name: "cluster-kubeconfig", Usage: "kubeconfig file of the cluster, with the role cluster-admin"},
		&cli.StringFlag{Name: "cluster-context", Usage: "context in that file", DefaultText: "its current context"},
	}, more...)...)
}

func fleetAdopt(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "adopt",
		Usage:     "make an existing Kubernetes cluster a site, by installing the fleet agent in it",
		ArgsUsage: "NAME",
		Description: "Shows which objects the agent will take over, and stops if that would restart a pod. Run it again to upgrade the agent or\n" +
			"to change a setting; the other settings stay. " + envHubProxy + " names an HTTP proxy between the agent and the hub.\n\n" +
			"Examples:\n\n   atoll fleet adopt --cluster-kubeconfig k3s.yaml --label region=south --plan store-0421\n" +
			"   atoll fleet adopt --cluster-kubeconfig k3s.yaml --label region=south store-0421\n   atoll fleet adopt --print store-0422",
		Flags: clusterFlags(
			&cli.StringSliceFlag{Name: "label", Usage: "label of a new site, key=value; repeatable"},
			&cli.StringSliceFlag{Name: "variable", Usage: "variable of a new site, key=value; repeatable"},
			&cli.StringFlag{Name: "timezone", Usage: "IANA time zone of a new site, such as America/Chicago"},
			&cli.BoolFlag{Name: "plan", Usage: "only show the plan; the exit code is 3 if pods would restart or an app would fail"},
			&cli.StringFlag{Name: "repository", Usage: "with --plan: a working copy of the fleet repository, instead of what the hub has released"},
			&cli.BoolFlag{Name: "allow-restarts", Usage: "adopt the cluster although the plan restarts pods"},
			&cli.BoolFlag{Name: "print", Usage: "write the agent's manifests, which contain a token, instead of applying them"},
			&cli.StringFlag{Name: "image", Usage: "a copy of the agent's image in another registry", DefaultText: "the hub's"},
			&cli.IntFlag{Name: "replicas", Usage: "pods of the agent, of which one works", DefaultText: "2 on several nodes, else 1"},
			&cli.StringFlag{Name: "hub-reach", Usage: "highest role that users get through the hub: admin, operator, viewer or off", DefaultText: "admin"},
			&cli.StringFlag{Name: "hub-ca-file", Usage: "further CAs that the agent trusts for the hub, such as that of a proxy, in PEM"},
			&cli.DurationFlag{Name: "timeout", Usage: "how long to wait for the site to connect", Value: 5 * time.Minute},
			outputFlag(allFormats), fetchFlag(),
		),
		Action: func(c *cli.Context) error {
			a := &adoption{c: c, s: s}
			if err := a.prepare(c.Context); err != nil {
				return err
			}
			if c.Bool("plan") {
				return a.onlyPlan(c.Context)
			}
			return a.run(c.Context)
		},
	}
}

// adoption is one run of the command.
type adoption struct {
	c *cli.Context
	s Streams

	hub     *hubclient.Client
	site    *api.Site
	isNew   bool           // the hub does not have the site
	cluster *adopt.Cluster // nil for --print without a kubeconfig
	facts   adopt.Facts
}

func connectCluster(c *cli.Context) (*adopt.Cluster, error) {
	path := c.String("cluster-kubeconfig")
	if path == "" {
		return nil, argument.Wrong(remedy.Wrap(errors.New("no cluster is named"), "add --cluster-kubeconfig FILE; --kubeconfig names the hub"))
	}
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(&clientcmd.ClientConfigLoadingRules{ExplicitPath: path},
		&clientcmd.ConfigOverrides{CurrentContext: c.String("cluster-context")})
	config, err := yamlfile.Load(path, loader.ClientConfig)
	if err != nil {
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("read the cluster's kubeconfig: %w", err), "check it with `kubectl --kubeconfig %s get nodes`", path))
	}
	return adopt.Connect(config)
}

// prepare reads the site and the cluster, and refuses if either belongs to something else.
func (a *adoption) prepare(ctx context.Context) error {
	name, err := oneArgument(a.c, "site")
	switch {
	case err != nil:
		return err
	case !wire.ValidName(name):
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not the name of a site", name), "use lower-case letters, digits and dashes, such as store-0421"))
	case a.c.Bool("plan") && a.c.Bool("print"):
		return argument.Wrong(remedy.Wrap(errors.New("--plan and --print exclude each other"), "run --plan first, then --print"))
	case !a.c.Bool("plan") && (a.c.IsSet("repository") || a.c.IsSet("output")):
		return argument.Wrong(remedy.Wrap(errors.New("--repository and --output are for the plan only"), "add --plan"))
	}
	if a.site, err = siteOf(a.c, name); err != nil {
		return err
	}
	if !a.c.Bool("print") || a.c.IsSet("cluster-kubeconfig") {
		if a.cluster, err = connectCluster(a.c); err != nil {
			return err
		}
		if a.facts, err = a.cluster.Inspect(ctx); err != nil {
			return err
		}
	}
	if a.hub, err = connectHub(a.c); err != nil {
		return err
	}
	known, err := a.hub.Site(ctx, name)
	if a.isNew = apierrors.IsNotFound(err); !a.isNew {
		if err != nil {
			return fmt.Errorf("read site %s: %w", name, err)
		}
		if !contains(known, a.site) {
			return argument.Wrong(remedy.Wrap(fmt.Errorf("site %s exists with other labels, variables or another time zone", name),
				"leave those flags out; change the site in %s", cmp.Or(known.Spec.DeclaredIn, "the hub, with `kubectl edit site "+name+"`")))
		}
		a.site = known
	}
	return a.checkOwners()
}

// contains reports whether a site already has everything that the flags ask for.
func contains(site, asked *api.Site) bool {
	labels, variables := map[string]string{}, map[string]api.Value{}
	maps.Copy(labels, site.Labels)
	maps.Copy(labels, asked.Labels)
	maps.Copy(variables, site.Spec.Variables)
	maps.Copy(variables, asked.Spec.Variables)
	return maps.Equal(labels, site.Labels) && cmp.Or(asked.Spec.TimeZone, site.Spec.TimeZone) == site.Spec.TimeZone &&
		maps.EqualFunc(variables, site.Spec.Variables, func(a, b api.Value) bool { return reflect.DeepEqual(a.Any(), b.Any()) })
}

// enrolled reports whether the hub has a valid key for the site.
func (a *adoption) enrolled() bool {
	return a.site.Status.Phase == api.PhaseConnected || a.site.Status.Phase == api.PhaseAway
}

func (a *adoption) checkOwners() error {
	name, installed := a.site.Name, a.facts.Installed
	switch {
	case a.facts.EnrolledAtoll:
		return remedy.Wrap(errors.New("this cluster is an atoll site with a hub already"), "its built-in agent does all that an adopted one would")
	case installed != nil && installed.Site != name:
		return remedy.Wrap(fmt.Errorf("this cluster is already site %s of %s", installed.Site, installed.Hub),
			"use that name, or run `atoll fleet leave` first")
	case installed == nil && a.enrolled() && a.cluster == nil && a.site.Status.Adopted:
		return remedy.Wrap(fmt.Errorf("site %s is adopted already, and its agent's settings are in its cluster", name),
			"add --cluster-kubeconfig FILE; `atoll fleet kubeconfig` writes one that goes through the hub")
	case installed == nil && a.enrolled():
		return remedy.Wrap(fmt.Errorf("site %s is another cluster", name),
			"choose another name; if this cluster replaces that one, run `atoll fleet site revoke --keep-token --yes %s` first", name)
	}
	return nil
}

func (a *adoption) run(ctx context.Context) error {
	image, err := a.hub.AgentImage(ctx)
	if err != nil {
		return remedy.Instead(fmt.Errorf("ask the hub for the agent's image: %w", err), "upgrade the hub if it is older than this client")
	}
	settings, err := a.settings(image)
	if err != nil {
		return err
	}
	if a.cluster != nil {
		fmt.Fprintf(a.s.Err, "%s: Kubernetes %s, %s\n", a.facts.Host, a.facts.Version, prose.Count(a.facts.Nodes, "node"))
		if err := a.check(ctx, settings, image); err != nil {
			return err
		}
	}
	if err := a.register(ctx, &settings); err != nil {
		return err
	}
	objects, err := agentpod.Manifests(settings, image.Reference)
	if err != nil {
		return err
	}
	if a.c.Bool("print") {
		return a.print(objects)
	}
	if err := a.cluster.Install(ctx, objects, false); err != nil {
		return err
	}
	fmt.Fprintf(a.s.Err, "The agent is installed in %s: image %s, %s, hub-reach %s.\n", agentpod.Namespace,
		cmp.Or(settings.Image, image.Reference), prose.Count(int(settings.Replicas), "replica"), settings.Reach)
	return a.await(ctx, image)
}

// settings lays the flags over the settings that the cluster has.
func (a *adoption) settings(image hubapi.AgentImage) (agentpod.Settings, error) {
	s := agentpod.Settings{Hub: image.Hub, Site: a.site.Name, Reach: "admin", Replicas: int32(min(max(a.facts.Nodes, 1), 2))}
	if a.facts.Installed != nil {
		s = *a.facts.Installed
	}
	if s.Hub != image.Hub {
		return s, remedy.Wrap(fmt.Errorf("this cluster is a site of another hub, %s", s.Hub), "run `atoll fleet leave` first")
	}
	if a.c.IsSet("hub-reach") {
		if s.Reach = a.c.String("hub-reach"); !slices.Contains([]string{"admin", "operator", "viewer", "off"}, s.Reach) {
			return s, argument.Wrong(remedy.Wrap(fmt.Errorf("--hub-reach %q is no role", s.Reach), "use admin, operator, viewer or off"))
		}
	}
	if s.Reach == "off" && a.facts.ThroughHub {
		return s, argument.Wrong(remedy.Wrap(errors.New("--hub-reach off would cut the connection that this command uses"), "use the cluster's own kubeconfig"))
	}
	if n := a.c.Int("replicas"); a.c.IsSet("replicas") {
		if n < 1 || n > maxAgentReplicas {
			return s, argument.Wrong(remedy.Wrap(fmt.Errorf("the agent cannot have %d replicas", n), "use 1 to %d", maxAgentReplicas))
		}
		s.Replicas = int32(n)
	}
	if a.c.IsSet("image") {
		s.Image = strings.TrimSpace(a.c.String("image"))
	}
	if proxy, set := os.LookupEnv(envHubProxy); set { // not a flag, because it may hold a password
		if u, err := url.Parse(proxy); proxy != "" && (err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https")) {
			return s, argument.Wrong(remedy.Wrap(errors.New(envHubProxy+" is not the URL of a proxy"), "write it like http://user:password@proxy.example:3128"))
		}
		s.Proxy = proxy
	}
	if file := a.c.String("hub-ca-file"); a.c.IsSet("hub-ca-file") {
		pem, err := os.ReadFile(file)
		if err == nil && !x509.NewCertPool().AppendCertsFromPEM(pem) {
			err = fmt.Errorf("%s holds no certificate", file)
		}
		if err != nil {
			return s, argument.Wrong(remedy.Wrap(fmt.Errorf("read --hub-ca-file: %w", err), "name a PEM file"))
		}
		s.CAs = string(pem)
	}
	if s.Image != "" {
		return s, nil
	}
	if image.Reference == "" {
		return s, remedy.Wrap(errors.New("the hub has no agent for adopted clusters"), "%s", image.Remedy)
	}
	for _, arch := range a.facts.Architectures {
		if !slices.Contains(image.Architectures, arch) {
			return s, remedy.Wrap(fmt.Errorf("the cluster has %s nodes, and the hub has no agent for them", arch),
				"put atoll-agent-linux-%s next to the hub's other agent; there are builds for amd64 and arm64", arch)
		}
	}
	return s, nil
}

// check comes before the first change, at the hub too.
func (a *adoption) check(ctx context.Context, settings agentpod.Settings, image hubapi.AgentImage) error {
	if a.facts.Installed == nil || !a.enrolled() {
		if err := a.requireNoRestarts(ctx); err != nil {
			return err
		}
	}
	objects, err := agentpod.Manifests(settings, image.Reference)
	if err != nil || a.c.Bool("print") {
		return err
	}
	return a.cluster.Install(ctx, objects, true)
}

// register creates the site, and a token unless the agent is enrolled.
func (a *adoption) register(ctx context.Context, settings *agentpod.Settings) error {
	if a.isNew {
		if err := a.hub.CreateSite(ctx, a.site); err != nil {
			return fmt.Errorf("add site %s: %w", a.site.Name, err)
		}
	}
	if a.enrolled() {
		return nil
	}
	made, err := a.hub.CreateEnrolToken(ctx, hubapi.NewToken{Site: a.site.Name, Expires: time.Now().Add(adoptTokenLifetime).UTC(), Note: "atoll fleet adopt"})
	if err != nil {
		return fmt.Errorf("create a token for site %s: %w", a.site.Name, err)
	}
	settings.Token = made.Text
	return nil
}

func (a *adoption) print(objects []*unstructured.Unstructured) error {
	for _, o := range objects {
		text, err := yaml.Marshal(o.Object)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(a.s.Out, "---\n%s", text); err != nil {
			return err
		}
	}
	if a.cluster == nil {
		fmt.Fprintln(a.s.Err, "No cluster was named, so nothing was compared: the agent will restart pods that differ from the repository.")
	}
	fmt.Fprintf(a.s.Err, "Apply these manifests with `kubectl apply --server-side -f`. Keep them out of Git: the Secret holds the token of %s.\n", a.site.Name)
	return nil
}
