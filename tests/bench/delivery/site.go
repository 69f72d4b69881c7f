package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
)

// kind is where the API has the objects of one.
type kind string

const (
	deployments kind = "/apis/apps/v1/namespaces/default/deployments"
	services    kind = "/api/v1/namespaces/default/services"
	configMaps  kind = "/api/v1/namespaces/default/configmaps"
	pods        kind = "/api/v1/namespaces/default/pods"
)

// lineRules make a site's router count the packets to and from the hub's port.
const lineRules = `table ip bench {
	counter line {}
	chain passing {
		type filter hook forward priority -10
		oifname "wan0" tcp dport 443 counter name line
		iifname "wan0" tcp sport 443 counter name line
	}
}
`

// site is one box and its line. What this program asks of the box does not pass the line.
type site struct {
	node      *lab.Node
	api       *lab.API
	routerPID int
}

func openSite(ctx context.Context, of *lab.Site) (s *site, err error) {
	s = &site{node: of.Node(1)}
	if s.api, err = of.API(s.node); err != nil {
		return nil, err
	}
	if s.routerPID, err = of.RouterPID(); err != nil {
		return nil, err
	}
	_, err = s.nft(ctx, lineRules)
	return s, err
}

func (s *site) nft(ctx context.Context, command string) (string, error) {
	return output(exec.CommandContext(ctx, "nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", s.routerPID), "nft", command))
}

// takeBytes returns what has passed the line since the last call: IP packets, whole, of both directions.
func (s *site) takeBytes(ctx context.Context) (count float64, err error) {
	out, err := s.nft(ctx, "reset counter ip bench line")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(out, "bytes")
	if _, err := fmt.Sscan(rest, &count); err != nil {
		return 0, fmt.Errorf("read the counter %q: %w", out, err)
	}
	return count, nil
}

func (s *site) kubectl(ctx context.Context, input string, args ...string) error {
	_, err := s.node.ExecInput(ctx, []byte(input), append([]string{"atoll", "kubectl"}, args...)...)
	return err
}

// request asks the API without starting a program, which would take longer than what is measured. The caller closes the answer.
func (s *site) request(ctx context.Context, method, path, patch string) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, lab.OwnServer+path, strings.NewReader(patch))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/merge-patch+json")
	answer, err := s.api.Transport().RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusOK {
		answer.Body.Close()
		return nil, fmt.Errorf("%s %s: %s", method, path, answer.Status)
	}
	return answer.Body, nil
}

// watched is a Deployment, a pod or another object in a watch event.
type watched struct {
	Kind     string
	Metadata struct {
		Name   string
		Labels struct{ App string }
	}
	Spec   json.RawMessage
	Status struct {
		ReadyReplicas int
		Conditions    []condition
	}
}

type condition struct{ Type, Status string }

// starting reports whether a Deployment or a pod is not ready yet.
func (o watched) starting() bool {
	if o.Kind == "Pod" {
		return !slices.Contains(o.Status.Conditions, condition{"Ready", "True"})
	}
	return o.Kind == "Deployment" && o.Status.ReadyReplicas == 0
}

// awaitChange reads a watch of one kind until it has shown the change of every app.
func awaitChange(watch io.Reader, c change) error {
	missing := maps.Clone(c.apps)
	for events := json.NewDecoder(watch); len(missing) > 0; {
		var event struct{ Object watched }
		if err := events.Decode(&event); err != nil {
			return fmt.Errorf("wait for %d more objects: %w", len(missing), err)
		}
		o := event.Object
		if (!c.ready || !o.starting()) && strings.Contains(string(o.Spec), c.text) {
			delete(missing, cmp.Or(o.Metadata.Labels.App, o.Metadata.Name))
		}
	}
	return nil
}

// memory is in MiB.
type memory struct {
	anonymous              float64 // of the whole box
	fluxAnonymous, fluxPSS float64 // of Flux's controllers
}

func (s *site) memory() (m memory, err error) {
	pids, err := gauge.Parts(s.node, false)
	if err != nil {
		return m, err
	}
	for _, pid := range pids {
		pss, anonymous, err := gauge.Memory(pid)
		if err != nil {
			continue // it has ended
		}
		m.anonymous += anonymous
		if program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); strings.Contains(program, fluxDir) {
			m.fluxAnonymous += anonymous
			m.fluxPSS += pss
		}
	}
	return m, nil
}
