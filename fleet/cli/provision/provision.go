// Package provision installs atoll on many machines and waits until their nodes are Ready at the hub.
//
// A run has three phases: inspect every machine, install those that have joined no cluster, and wait. Nothing is kept
// between runs. A site's token exists only on its own machines, so a later run reads it from one of them; that is what
// makes a run safe to interrupt and to repeat. A machine that has joined a cluster is never changed.
package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/sshexec"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

const (
	inspectTimeout = 2 * time.Minute
	installTimeout = 2 * time.Hour // 64 MiB take 70 minutes at 128 kbit/s
	pollInterval   = 3 * time.Second
	// hubTokenLifetime is that of `site add`: a site's last machine may arrive weeks after the others.
	hubTokenLifetime = 30 * 24 * time.Hour
)

// State is the result for one machine.
type State string

// The results.
const (
	Ready     State = "Ready"     // the hub sees the node Ready
	Installed State = "Installed" // the run did not wait for the node
	Planned   State = "Planned"   // a dry run found nothing in the way
	Waiting   State = "Waiting"   // installed, but not Ready
	Failed    State = "Failed"
)

// Result is what became of one machine.
type Result struct {
	Line    int    `json:"line"`
	Site    string `json:"site"`
	Host    string `json:"host"`
	Node    string `json:"node,omitempty"`
	State   State  `json:"state"`
	Changed bool   `json:"changed"` // the installer ran to its end
	Detail  string `json:"detail"`
	Remedy  string `json:"remedy,omitempty"`
}

// Hub is the part of the hub's client that a run uses.
type Hub interface {
	Installer(ctx context.Context) (string, error)
	SitesNamed(ctx context.Context, names []string) (map[string]*api.Site, error)
	EnrolTokens(ctx context.Context) ([]enrol.Token, error)
	CreateEnrolToken(ctx context.Context, request hubapi.NewToken) (hubapi.MadeToken, error)
	DeleteEnrolToken(ctx context.Context, id string) error
}

// Shell runs scripts as root on one machine.
type Shell interface {
	Run(ctx context.Context, script string) (sshexec.Output, error)
	Close()
}

// Config describes a run.
type Config struct {
	Hub      Hub
	Connect  func(context.Context, inventory.Machine) (Shell, error)
	Progress func(line string) // never called concurrently

	Parallel       int           // machines at a time
	Wait           time.Duration // for the nodes, after the last installation
	DryRun         bool
	SitesMustExist bool            // refuse sites that the hub does not know
	SiteToken      sitetoken.Token // for a file with one site; may be zero
}

type run struct {
	Config
	machines  []*machine // in the order of the file
	sites     []*site
	installer string
	hubURL    string

	progressMu sync.Mutex
}

// Run returns one result per machine, in order, also when ctx ends. An error means that no machine was changed.
func Run(ctx context.Context, cfg Config, machines []inventory.Machine) ([]Result, error) {
	r := &run{Config: cfg}
	byName := map[string]*site{}
	for _, row := range machines {
		s := byName[row.Site]
		if s == nil {
			s = &site{name: row.Site}
			byName[row.Site], r.sites = s, append(r.sites, s)
		}
		m := &machine{Machine: row, site: s}
		s.machines, r.machines = append(s.machines, m), append(r.machines, m)
	}
	if err := r.checkAtHub(ctx); err != nil {
		return nil, err
	}
	later := postpone(r.machines, byName)
	if err := r.pass(ctx); err != nil {
		return nil, err
	}
	if r.DryRun || len(later) == 0 {
		return r.results(), nil
	}
	for _, m := range later {
		m.state, m.postponed = "", false
		if via := byName[m.ViaSite()]; via != nil && !via.enrolled() {
			m.fail(remedy.Wrap(fmt.Errorf("%s has not enrolled yet", m.Via), "run the command again when that node is Ready"))
		}
	}
	if err := r.pass(ctx); err != nil {
		for _, m := range r.open() {
			m.fail(err)
		}
	}
	return r.results(), nil
}

// pass takes the open machines through the three phases. An error means that the pass has changed no machine.
func (r *run) pass(ctx context.Context) error {
	machines := r.open()
	if len(machines) == 0 {
		return nil
	}
	r.report("inspecting %s", prose.Count(len(machines), "machine"))
	r.each(ctx, machines, "inspected", r.inspect)
	for _, s := range r.sites {
		if len(s.open()) > 0 {
			s.plan(r.hubURL, r.SiteToken)
		}
	}
	if r.DryRun {
		r.concludeDryRun()
		return nil
	}
	if err := r.installAll(ctx); err != nil {
		return err
	}
	r.wait(ctx)
	return nil
}

func (r *run) report(format string, args ...any) {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	r.Progress(printable(fmt.Sprintf(format, args...)))
}

func (r *run) checkAtHub(ctx context.Context) (err error) {
	if r.installer, err = r.Hub.Installer(ctx); err != nil {
		return err
	}
	if r.hubURL, err = hubOf(r.installer); err != nil {
		return err
	}
	if err := r.refresh(ctx, r.sites); err != nil {
		return err
	}
	var problems []error
	for _, s := range r.sites {
		if err := s.checkAtHub(r.SitesMustExist, !r.SiteToken.IsZero()); err != nil {
			problems = append(problems, fmt.Errorf("line %d: %w", s.machines[0].Line, err))
		}
	}
	return errors.Join(problems...)
}

func (r *run) refresh(ctx context.Context, sites []*site) error {
	var names []string
	for _, s := range sites {
		names = append(names, s.name)
	}
	found, err := r.Hub.SitesNamed(ctx, names)
	if err != nil {
		return err
	}
	for _, s := range sites {
		s.atHub = found[s.name]
	}
	return nil
}

var errInterrupted = remedy.Wrap(errors.New("interrupted"), "run the command again")

// each connects to the machines, Parallel at a time, and runs step. An error fails that machine alone.
func (r *run) each(ctx context.Context, machines []*machine, done string, step func(context.Context, *machine, Shell) error) {
	var mu sync.Mutex
	finished := 0
	r.inParallel(machines, func(m *machine) {
		err := r.on(ctx, m, step)
		if err != nil && ctx.Err() != nil {
			m.fail(errInterrupted)
			return
		}
		outcome := done
		if err != nil {
			m.fail(err)
			outcome = "failed: " + err.Error()
		}
		mu.Lock()
		defer mu.Unlock()
		finished++
		r.report("%d/%d %s %s: %s", finished, len(machines), m.Site, m.Host, outcome)
	})
}

func (r *run) inParallel(machines []*machine, work func(*machine)) {
	var group errgroup.Group
	group.SetLimit(r.Parallel)
	for _, m := range machines {
		group.Go(func() error { work(m); return nil })
	}
	_ = group.Wait() // work returns no error
}

// on opens a connection per step, so that a run over thousands of machines holds only Parallel of them.
func (r *run) on(ctx context.Context, m *machine, step func(context.Context, *machine, Shell) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	shell, err := r.Connect(ctx, m.Machine)
	if err != nil {
		return err
	}
	defer shell.Close()
	return step(ctx, m, shell)
}

func runWithin(ctx context.Context, shell Shell, limit time.Duration, script string) (sshexec.Output, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no result within %s", limit))
	defer cancel()
	return shell.Run(ctx, script)
}

func (r *run) inspect(ctx context.Context, m *machine, shell Shell) error {
	out, err := runWithin(ctx, shell, inspectTimeout, "hub_url="+quote(r.hubURL)+"\n"+inspectScript)
	if err != nil {
		return err
	}
	found, err := parseFacts(out)
	if err == nil {
		m.facts = found
	}
	return err
}

// installAll goes site by site, so that an interruption leaves few sites incomplete.
func (r *run) installAll(ctx context.Context) error {
	var machines []*machine
	registrations := map[*site]func() error{}
	tokens := sync.OnceValues(func() ([]enrol.Token, error) { return r.Hub.EnrolTokens(ctx) })
	for _, s := range r.sites {
		if len(s.open()) == 0 {
			continue
		}
		machines = append(machines, s.toInstall()...)
		registrations[s] = sync.OnceValue(func() error { return r.register(ctx, s, tokens) })
		if s.enrolled() || ctx.Err() != nil {
			continue
		}
		if _, err := tokens(); err != nil { // most likely a login that may not create tokens
			return fmt.Errorf("list the enrolment tokens: %w", err)
		}
		if len(s.toInstall()) == 0 { // the site has formed, and its enrolment token may have expired since
			if err := registrations[s](); err != nil {
				r.report("%s: %v", s.name, err)
			}
		}
	}
	if len(machines) == 0 {
		return nil
	}
	r.report("installing %s; it is safe to interrupt this command and to run it again", prose.Count(len(machines), "machine"))
	r.each(ctx, machines, "installed", func(ctx context.Context, m *machine, shell Shell) error {
		if err := registrations[m.site](); err != nil {
			return err
		}
		return r.install(ctx, m, shell)
	})
	return nil
}

// register lets the site enrol with its token. The hub gets only a value that is derived from the token.
func (r *run) register(ctx context.Context, s *site, tokens func() ([]enrol.Token, error)) error {
	// A group's token is shared with other sites, and must not be bound to this one.
	if s.enrolled() || s.token.IsZero() || s.token.OfAgents() || s.token.Shared() {
		return nil
	}
	text := enrol.FromSiteToken(s.token.Original().Full())
	id, _, _, err := enrol.ParseToken(text)
	if err != nil {
		return err
	}
	known, err := tokens()
	if err != nil {
		return fmt.Errorf("list the enrolment tokens: %w", err)
	}
	if i := slices.IndexFunc(known, func(t enrol.Token) bool { return t.ID == id }); i >= 0 {
		t := known[i]
		if t.Site != s.name || len(t.Uses) > 0 || t.Expires.IsZero() || time.Until(t.Expires) > 24*time.Hour {
			return nil
		}
		if err := r.Hub.DeleteEnrolToken(ctx, id); err != nil {
			return fmt.Errorf("renew the site's enrolment token: %w", err)
		}
	}
	request := hubapi.NewToken{Site: s.name, Text: text, Expires: time.Now().Add(hubTokenLifetime).UTC(), Note: "atoll fleet enroll"}
	if _, err := r.Hub.CreateEnrolToken(ctx, request); err != nil {
		return fmt.Errorf("create the site's enrolment token: %w", err)
	}
	return nil
}

func (r *run) install(ctx context.Context, m *machine, shell Shell) error {
	// Hours can have passed since the inspection, and two rows can be two addresses of one machine.
	token := m.site.tokenFor(m)
	if err := r.inspect(ctx, m, shell); err != nil {
		return err
	}
	now := m.facts
	switch {
	case m.isMember() && !now.token.IsZero() && now.token.ID() == token.ID():
		return nil // it was waiting for the peers that this run has installed
	case m.isMember() || (now.site != "" && now.site != m.Site):
		return remedy.Wrap(errors.New("the machine was installed after it was inspected"), "check that no other row or person installs it, and run the command again")
	}
	out, err := runWithin(ctx, shell, installTimeout, installScript(r.installer, m.Machine, token))
	if err != nil {
		return err
	}
	if out.ExitCode != 0 {
		return installerError(out)
	}
	m.installed = true
	return nil
}
