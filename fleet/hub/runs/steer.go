package runs

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

// maySteer is true for the run's user, and for an operator of all its sites.
func (s *Service) maySteer(rec *record, scope access.Scope, name string) bool {
	return rec.User == name || !slices.ContainsFunc(rec.Sites, func(site string) bool { return !s.Allows(scope, access.Operate, site) })
}

// readSteering takes an empty body and a missing reason for cancel and resume, as earlier clients send them.
func readSteering(request *http.Request, action string) (q runapi.Steer, err error) {
	if request.ContentLength != 0 || action != runapi.ActionCancel {
		if err := httpjson.Read(request, &q); err != nil {
			return q, route.Fail(http.StatusBadRequest, fmt.Errorf("read the request: %w", err))
		}
	}
	if q.Reason != "" || action == runapi.ActionHold {
		if q.Reason, err = auth.Reason(q.Reason); err != nil {
			return q, route.Fail(http.StatusBadRequest, err)
		}
	}
	return q, nil
}

// steer returns the handler of an action on an unfinished run.
func (s *Service) steer(action string) route.Func[*runapi.Run] {
	return func(request *http.Request, who user.Info) (*runapi.Run, error) {
		r, v, err := s.find(request, who, false)
		if err != nil {
			return nil, err
		}
		scope, name := s.cfg.Scope(who), who.GetName()
		q, unreadable := readSteering(request, action)
		err = s.change(request.Context(), r, func(rec *record) error {
			if !s.maySteer(rec, scope, name) {
				return refuse(http.StatusForbidden, fmt.Errorf("%s is not an operator of all sites of run %s", name, rec.Name), "ask "+rec.User+", or an administrator")
			}
			if unreadable != nil {
				return unreadable
			}
			failed := v.Counts[runapi.Failed] + v.Counts[runapi.Lost]
			if action == runapi.ActionResume && v.Phase == runapi.PhaseHalted && q.MaxFailures > rec.MaxFailures && q.MaxFailures <= failed {
				return refuse(http.StatusBadRequest, fmt.Errorf("run %s has %d failures, and would halt again", rec.Name, failed),
					"give a higher --max-failures, or 0 for no limit")
			}
			step := runapi.Steered{Action: action, User: name, Reason: q.Reason, At: time.Now().UTC()}
			return rec.apply(step, q.MaxFailures, v.Phase == runapi.PhaseHalted)
		})
		if err != nil {
			return nil, err
		}
		facts := []any{"run", v.Name, "reason", q.Reason}
		if action == runapi.ActionResume {
			facts = append(facts, "maxFailures", q.MaxFailures)
		}
		s.cfg.Audit("run."+action, name, facts...)
		s.mu.Lock()
		defer s.mu.Unlock()
		// Without waiting for the controller, or the user would see a resumed run as halted.
		r.halted = r.plan(func(name string) *api.Site { return s.site(r, name) }, time.Now()).halted
		v, _ = s.view(r, scope, name, false)
		return &v, nil
	}
}

// apply changes the record, or says why the step is refused. limit is the failure limit of a resumption.
func (r *record) apply(step runapi.Steered, limit int, halted bool) error {
	keepsLimit := r.Held && !halted && limit == r.MaxFailures
	switch ended := r.whyEnded(step.At); {
	case !r.Finished.IsZero():
		return refuse(http.StatusConflict, fmt.Errorf("run %s has ended", r.Name), "`atoll fleet run show` has its results")
	case step.Action == runapi.ActionCancel:
		if r.Cancelled.IsZero() {
			r.Cancelled = step.At
		}
	case step.Action == runapi.ActionResume && !keepsLimit && (limit < 0 || (limit > 0 && limit <= r.MaxFailures)):
		return refuse(http.StatusBadRequest, fmt.Errorf("the failure limit of run %s is %d", r.Name, r.MaxFailures), "give a higher --max-failures, or 0 for no limit")
	case ended != "":
		return refuse(http.StatusConflict, errors.New(ended), "start another run on the sites that are left")
	case step.Action == runapi.ActionHold:
		r.Held = true
	default:
		r.Held, r.MaxFailures = false, limit
	}
	r.Steered = &step
	return nil
}

// Halts lists the halted runs, for the alerts. ok is false until the runs have been read.
func (s *Service) Halts() (all []alert.Halt, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, r := range s.runs {
		if r.phase(now) != runapi.PhaseHalted {
			continue
		}
		halt := alert.Halt{Type: alertapi.RunHalted, Name: r.Name}
		for _, m := range r.members {
			site := s.site(r, m.Site)
			if p := r.progress(m, site, now); site != nil && (p.State == runapi.Failed || p.State == runapi.Lost) {
				// Not the output, whose reading is audited and which must not reach a Receiver.
				halt.Failed = append(halt.Failed, alert.Failure{Site: m.Site, Text: cmp.Or(p.Message, exitText(p.ExitCode))})
			}
		}
		all = append(all, halt)
	}
	return all, s.ended != nil
}

func exitText(code *int32) string {
	if code == nil {
		return ""
	}
	return fmt.Sprintf("exit code %d", *code)
}
