package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/urfave/cli/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// debugArgs is what atoll reads of a `kubectl debug` command line.
type debugArgs struct {
	namespace, image string
	keepsProfile     bool // the user has chosen one, or debugs a node
	end              int  // of kubectl's own arguments
}

func parseDebugArgs(args []string) (d debugArgs, isDebug bool) {
	d.namespace, d.end = corev1.NamespaceDefault, slices.Index(args, "--")
	if d.end < 0 {
		d.end = len(args)
	}
	var verb string
	for rest := args[:d.end]; len(rest) > 0; rest = rest[1:] {
		name, value, attached := strings.Cut(rest[0], "=")
		if !attached && len(rest) > 1 && slices.Contains([]string{"-n", "--namespace", "--image"}, name) {
			value, rest = rest[1], rest[1:]
		}
		kind, _, _ := strings.Cut(name, "/")
		switch {
		case name == "-h", name == "--help":
			return d, false
		case name == "-n", name == "--namespace":
			d.namespace = value
		case strings.HasPrefix(name, "-n"):
			d.namespace = name[2:]
		case name == "--image":
			d.image = value
		case name == "--profile", kind != name && slices.Contains([]string{"no", "node", "nodes"}, kind):
			d.keepsProfile = true
		case !strings.HasPrefix(name, "-"):
			verb = cmp.Or(verb, name)
		}
	}
	return d, verb == "debug"
}

// prepareDebug removes the two obstacles to `kubectl debug` at a site: Pod Security refuses kubectl's default profile,
// and nodes cannot pull from the hub. Other commands keep their arguments.
func prepareDebug(c *cli.Context, notes io.Writer, args []string) ([]string, error) {
	d, isDebug := parseDebugArgs(args)
	if !isDebug {
		return args, nil
	}
	h, err := connectHub(c)
	if err != nil {
		return nil, err
	}
	ctx, site := c.Context, c.String("site")
	var added []string
	if !d.keepsProfile {
		// A user who may not read the namespace gets the sites' default. kubectl reports any other failure.
		level, _ := h.PodSecurityLevel(ctx, site, d.namespace)
		if level != "privileged" {
			added = append(added, "--profile="+cmp.Or(level, "baseline"))
			fmt.Fprintf(notes, "Using %s, for the Pod Security level of namespace %s.\n", added[0], d.namespace)
		}
	}
	host, _, _ := strings.Cut(d.image, "/")
	if isHubHost(h.URL(), host) && !releaseNames(ctx, h, site, d.image) {
		pinned, err := sendImage(ctx, h, toolsRun(site, d), notes)
		if err == nil {
			added = append(added, "--image="+pinned) // the last one counts
		} else { // the site may still have the image, from an app that this user cannot see
			fmt.Fprintf(notes, "Warning: %s was not sent to the site, and starts only if a release names it: %v\nTry:     %s\n",
				d.image, err, cmp.Or(remedy.Of(err), "list the image under `images` in an app.yaml"))
		}
	}
	return slices.Concat(args[:d.end], added, args[d.end:]), ctx.Err()
}

func releaseNames(ctx context.Context, h *hubclient.Client, site, image string) bool {
	byApp, _ := h.SiteImages(ctx, site) // sending an image that the site has costs only seconds
	for _, images := range byApp {
		if slices.ContainsFunc(images, func(has string) bool { return has == image || strings.HasPrefix(has, image+"@") }) {
			return true
		}
	}
	return false
}

// toolsRun returns a run that does nothing, in a pod that every Pod Security level admits. A run is how an image
// reaches a site outside a release, with the user's rights and the image's signature checked, and an audit record.
func toolsRun(site string, d debugArgs) *runapi.Request {
	q := &runapi.Request{
		Name: runapi.Suffixed("debug", rand.String(5)), Reason: "send an image for kubectl debug",
		Site: site, AtOnce: 1, ExpiresSeconds: int64(time.Hour.Seconds()),
	}
	q.Job.Namespace = d.namespace
	q.Job.Spec.Template.Spec = corev1.PodSpec{
		AutomountServiceAccountToken: new(false),
		Containers: []corev1.Container{{
			Name: "tools", Image: d.image, Command: []string{"true"},
			SecurityContext: &corev1.SecurityContext{
				RunAsNonRoot: new(true), RunAsUser: new(int64(65534)), AllowPrivilegeEscalation: new(false),
				Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
				SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			},
		}},
	}
	return q
}

// sendImage returns the name under which the nodes hold the run's image: its digest, without the tag.
func sendImage(ctx context.Context, h *hubclient.Client, q *runapi.Request, notes io.Writer) (string, error) {
	preview := *q
	preview.DryRun = true
	run, err := h.CreateRun(ctx, &preview)
	if err != nil {
		return "", err
	}
	parsed, _ := reference.Parse(strings.Join(run.Images, "")) // there is one, and the next line checks the result
	pinned, isPinned := parsed.(reference.Canonical)
	if !isPinned {
		return "", errors.New(cmp.Or(strings.Join(run.Notes, "; "), "the hub does not serve the image"))
	}
	image := pinned.Name() + "@" + pinned.Digest().String()
	q.Job.Spec.Template.Spec.Containers[0].Image = image
	_, err = h.CreateRun(ctx, q)
	if err != nil {
		return "", err
	}
	fmt.Fprintf(notes, "No release of %s names the image, so run %s sends it there.\n", q.Site, q.Name)
	return image, awaitImages(ctx, h, q.Name, notes)
}

// awaitImages waits until the one site of a run has fetched its images. What becomes of the pod does not matter.
func awaitImages(ctx context.Context, h *hubclient.Client, name string, notes io.Writer) error {
	for shown := ""; retry.Sleep(ctx, time.Second); {
		run, err := h.Run(ctx, name, true)
		if err != nil {
			return err
		}
		for _, r := range run.Results {
			switch line := fmt.Sprintf("%s: %s", r.State, runapi.Line(r.Message)); {
			case r.State == runapi.Running, r.ExitCode != nil:
				return nil
			case r.State.Final():
				return errors.New(line)
			case r.Message != "" && line != shown:
				shown = line
				fmt.Fprintln(notes, line)
			}
		}
	}
	return ctx.Err()
}
