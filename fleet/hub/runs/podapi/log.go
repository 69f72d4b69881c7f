package podapi

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/runs"
	"github.com/atollhq/atoll/fleet/link/reach"
)

// log serves the stored output of a Pod that has ended, which needs no site. While the Pod runs, the client is sent to
// the site's own API, where remote kubectl checks and audits the request.
func (c *call) log() error {
	p, err := c.find()
	if err != nil {
		return err
	}
	if p.Progress.Attempts == 0 || (!p.Progress.State.Final() && p.Progress.Started.IsZero()) {
		return apierrors.NewBadRequest(strings.TrimSuffix(fmt.Sprintf("pod %s has no log: it is %s; %s", c.name, phaseOf(p.Progress), p.Progress.Message), "; "))
	}
	if !p.Progress.State.Final() {
		path := "/api/v1/namespaces/" + p.Object.Namespace + "/pods/" + runapi.PodName(p.Run, p.ID, p.Progress.Attempts) + "/log"
		http.Redirect(c.w, c.r, reach.URL("", p.Site)+path+"?"+c.r.URL.RawQuery, http.StatusTemporaryRedirect)
		return nil
	}
	output, err := c.storedOutput(p)
	if err != nil {
		return err
	}
	text, err := cut(output.Text, c.r.URL.Query())
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	if output.Problem != "" {
		c.warn("the site could not read the whole log: " + output.Problem)
	} else if output.Truncated {
		c.warn("the hub has only the end of this log")
	}
	c.Audit("run.output", c.who.GetName(), "run", p.Run, "site", p.Site)
	c.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	c.w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = io.WriteString(c.w, text) // the client notices
	return nil
}

func (c *call) storedOutput(p *runs.Pod) (runapi.Output, error) {
	name, spec := c.r.URL.Query().Get("container"), &p.Object.Spec
	if name == "" && len(spec.Containers) == 1 {
		name = spec.Containers[0].Name
	}
	if !slices.ContainsFunc(runapi.Containers(spec), func(c corev1.Container) bool { return c.Name == name }) {
		return runapi.Output{}, apierrors.NewBadRequest(fmt.Sprintf("pod %s has no container %q: name one with --container", c.name, name))
	}
	stored, err := c.Runs.Output(c.r.Context(), p.ID, p.Site)
	if err != nil {
		return runapi.Output{}, err
	}
	for _, output := range stored.Containers {
		if output.Container == name {
			return output, nil
		}
	}
	return runapi.Output{}, apierrors.NewBadRequest(fmt.Sprintf("site %s has reported no log of container %s: %s", p.Site, name, p.Progress.Message))
}

// cut applies the options of kubectl logs to stored output, which has no timestamps.
func cut(text string, query url.Values) (string, error) {
	for _, option := range []string{"timestamps", "sinceSeconds", "sinceTime", "previous"} {
		if value := query.Get(option); value != "" && value != "false" {
			return "", fmt.Errorf("the option %s works only while the Pod runs", option)
		}
	}
	for _, option := range []string{"tailLines", "limitBytes"} {
		if !query.Has(option) {
			continue
		}
		n, err := strconv.Atoi(query.Get(option))
		if err != nil || n < 0 {
			return "", fmt.Errorf("the option %s is no count", option)
		}
		if lines := slices.Collect(strings.Lines(text)); option == "tailLines" {
			text = strings.Join(lines[max(0, len(lines)-n):], "")
		} else {
			text = text[:min(n, len(text))]
		}
	}
	return text, nil
}
