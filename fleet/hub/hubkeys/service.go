package hubkeys

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Shared is the key files that replicas keep in their database; ha.Keys is one.
type Shared interface {
	Read(ctx context.Context) (map[string][]byte, error)
	// Change is atomic among all replicas.
	Change(ctx context.Context, change func(files map[string][]byte) error) error
}

// Service takes the steps and reports on them.
type Service struct {
	DataDir string
	HubID   string // of this process
	// Running is the plan with which this process has started.
	Running *Plan
	// Shared is nil for a single hub. Replicas returns the Plan.Step of each replica's start, by its ID.
	Shared   Shared
	Replicas func(context.Context) (map[string]string, error)
	// APIArgs and URLRoots are the hub's settings.
	APIArgs  []string
	URLRoots []byte
	Fleet    Fleet
	Audit    auth.Recorder

	stepping sync.Mutex
}

// Routes returns the status and the steps. everywhere admits only users who administer all sites.
func (s *Service) Routes(everywhere route.Check) []route.Route {
	admin := route.RBAC("administer", "sites").And("the role admin at all sites", everywhere)
	return []route.Route{{
		Pattern: "GET " + hubapi.HubRekeyPath, Name: "getHubRekey",
		Summary: "Show the progress of the hub's rekey",
		Caller:  admin, Scope: route.Refused, Leader: true, Handler: route.JSON(s.serveStatus),
	}, {
		Pattern: "POST " + hubapi.HubRekeyPath, Name: "stepHubRekey", Summary: "Take a step of the hub's rekey",
		Caller: admin, Scope: route.Refused, Leader: true,
		Request: hubapi.HubRekeyStep{}, Handler: route.JSON(s.serveStep),
	}}
}

func (s *Service) serveStatus(r *http.Request, _ user.Info) (*hubapi.HubRekey, error) {
	var status hubapi.HubRekey
	p, err := s.saved(r.Context())
	if err == nil {
		status, err = s.status(r.Context(), p)
	}
	if err != nil {
		return nil, err
	}
	return &status, nil
}

func (s *Service) serveStep(r *http.Request, who user.Info) (*hubapi.HubRekey, error) {
	var step hubapi.HubRekeyStep
	err := httpjson.Read(r, &step)
	if err == nil && !slices.Contains([]hubapi.RekeyPhase{hubapi.RekeyStarted, hubapi.RekeySwitched, hubapi.RekeyFinished}, step.Phase) {
		err = remedy.Wrap(fmt.Errorf("%.20q is not a phase of a rekey", step.Phase), "ask for started, switched or finished")
	}
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	if err := s.take(r.Context(), step, who.GetName()); err != nil {
		s.Audit("hub.rekey.refused", who.GetName(), "phase", string(step.Phase), "why", err.Error())
		return nil, route.Fail(http.StatusConflict, err)
	}
	return s.serveStatus(r, who)
}

// take saves the plan of a step. Repeating the latest step changes nothing.
func (s *Service) take(ctx context.Context, step hubapi.HubRekeyStep, by string) error {
	s.stepping.Lock()
	defer s.stepping.Unlock()
	p, err := s.saved(ctx)
	if err != nil {
		return err
	}
	present, err := readKeySet(s.DataDir)
	if err != nil {
		return err
	}
	next, err := p.advance(step.Phase, present, time.Now().UTC().Truncate(time.Second))
	if err != nil || next == p {
		return err
	}
	status, err := s.status(ctx, p)
	if err == nil {
		err = cmp.Or(refusal(step, status), s.checkSettings(next))
	}
	if err == nil {
		err = s.save(ctx, p, next)
	}
	if err != nil {
		return err
	}
	leftBehind := 0
	if step.Phase == hubapi.RekeyFinished {
		leftBehind = len(status.Pending)
	}
	s.Audit("hub.rekey", by, "id", next.ID, "phase", string(next.Phase), "leftBehind", leftBehind)
	return nil
}

// refusal decides whether the next step may follow the state that status describes.
func refusal(step hubapi.HubRekeyStep, status hubapi.HubRekey) error {
	if len(status.Restart) > 0 {
		return remedy.Wrap(fmt.Errorf("the last step has not taken effect on %s", prose.List(status.Restart)), "restart the hub there first")
	}
	if step.Phase != hubapi.RekeyFinished || step.Force || len(status.Pending) == 0 {
		return nil
	}
	var names, remedies []string
	for _, one := range status.Pending {
		names = append(names, one.Kind+" "+one.Name)
		if text := one.Kind + ": " + one.Remedy; !slices.Contains(remedies, text) {
			remedies = append(remedies, text)
		}
	}
	return remedy.Wrap(fmt.Errorf("the old keys are still needed by %s", prose.Some(names, 10)),
		"%s. `atoll hub rekey status` lists them all; --force finishes without them", strings.Join(remedies, "; "))
}

// checkSettings refuses settings that hold copies of the old keys, which no step could replace.
func (s *Service) checkSettings(next *Plan) error {
	if next.Old == nil {
		return nil
	}
	for _, arg := range s.APIArgs {
		switch name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "="); name {
		case "client-ca-file", "requestheader-client-ca-file", "service-account-key-file", "service-account-signing-key-file":
			return remedy.Wrap(fmt.Errorf("--api-arg %s names a file that a rekey cannot replace", name), "start the hub without that argument for the rekey")
		}
	}
	old, err := parseCertificate(next.Old.ServerCA.Cert)
	if err != nil {
		return err
	}
	given, _ := parseCertificates(string(s.URLRoots)) // sites cannot use what does not parse
	for _, cert := range given {
		if bytes.Equal(cert.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo) {
			return remedy.Wrap(errors.New("--url-ca-file holds the hub's own CA, which sites would go on trusting"),
				"give the load balancer a certificate from another CA, and name only that CA in the file")
		}
	}
	return nil
}

// saved returns the newest plan, which a process only applies when it starts.
func (s *Service) saved(ctx context.Context) (*Plan, error) {
	if s.Shared == nil {
		return Load(s.DataDir)
	}
	files, err := s.Shared.Read(ctx)
	if err != nil {
		return nil, err
	}
	return planIn(files)
}

func (s *Service) save(ctx context.Context, before, next *Plan) error {
	if s.Shared == nil {
		return next.save(s.DataDir)
	}
	return s.Shared.Change(ctx, func(files map[string][]byte) error {
		if now, err := planIn(files); err != nil || now.Step() != before.Step() {
			return errors.Join(err, errors.New("another replica has just taken a step of the rekey"))
		}
		return next.share(files)
	})
}

func (s *Service) status(ctx context.Context, p *Plan) (st hubapi.HubRekey, err error) {
	st.Phase = p.phase()
	steps := map[string]string{}
	if s.Shared != nil {
		if steps, err = s.Replicas(ctx); err != nil {
			return st, fmt.Errorf("list the replicas: %w", err)
		}
	}
	steps[s.HubID] = s.Running.Step()
	for _, id := range slices.Sorted(maps.Keys(steps)) {
		if steps[id] != p.Step() {
			st.Restart = append(st.Restart, id)
		}
	}
	if p == nil {
		return st, nil
	}
	cert, certErr := parseCertificate(p.New.ServerCA.Cert)
	ring, ringErr := p.New.keyring()
	if err := errors.Join(certErr, ringErr); err != nil {
		return st, err
	}
	st.ID, st.Changed, st.CAHash, st.Recipient = p.ID, p.Changed, pki.Hash(cert), ring.Recipient()
	if len(st.Restart) == 0 || p.Phase == hubapi.RekeyFinished { // a forced finish names at once the sites that it leaves behind
		st.Pending, err = s.Fleet.pending(ctx, p, ring, time.Now())
	}
	return st, err
}
