package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

// fleetUnderTest is a hub with simulated sites. With teams, the first apps each have a team and a repository.
type fleetUnderTest struct {
	*hub
	title           string
	teams, releases int
	inFlight        int // rollouts of the last apps that bake meanwhile
	variables       bool
	sites           *sim.Sim
	cpu, answers    []float64 // seconds, for each push
}

// compareTeams pushes the same changes to a hub with teams and to one that has all apps in one repository.
func compareTeams(ctx context.Context, s settings, dir string) error {
	plain, teams := &hub{binary: s.atoll, dir: filepath.Join(dir, "plain")}, &hub{binary: s.atoll, dir: filepath.Join(dir, "teams")}
	return compareFleets(ctx, s, s.teams,
		&fleetUnderTest{hub: plain, title: "No teams"}, &fleetUnderTest{hub: teams, teams: s.teams, title: fmt.Sprint(s.teams, " teams")})
}

// compareFleets pushes changes of the first apps to two fleets in turn.
func compareFleets(ctx context.Context, s settings, apps int, fleets ...*fleetUnderTest) error {
	ctx, cancel := context.WithCancel(ctx)
	var simulations sync.WaitGroup
	defer simulations.Wait()
	defer cancel()
	for _, f := range fleets {
		defer f.stop()
		if err := f.open(ctx, s, &simulations); err != nil {
			return err
		}
	}
	for i := range s.pushes {
		for _, f := range fleets {
			before, began := f.cpuSeconds(), time.Now()
			rollout, err := f.pushApp(ctx, i%apps, fmt.Sprint("pushed-", i))
			answered := time.Since(began)
			if err = errors.Join(err, f.awaitRollout(ctx, rollout)); err != nil {
				return err
			}
			f.cpu, f.answers = append(f.cpu, f.cpuSeconds()-before), append(f.answers, answered.Seconds())
			fmt.Fprintf(os.Stderr, "%s, push %d: %.2f CPU s\n", f.title, i+1, f.cpu[i])
		}
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	fmt.Printf("Measured on %s: %s.\n\n", checkout.Name(checkout.Commit()), gauge.Machine())
	fmt.Printf("%d sites, %d apps, medians of %d pushes\n\n| | %s | %s | Ratio |\n|---|---|---|---|\n",
		s.sites, s.apps, s.pushes, fleets[0].title, fleets[1].title)
	row := func(name string, a, b float64) { fmt.Printf("| %s | %.2f | %.2f | %.2f |\n", name, a, b, b/a) }
	row("Hub's CPU until all sites have the release, s", median(fleets[0].cpu), median(fleets[1].cpu))
	row("`git push` returns, s", median(fleets[0].answers), median(fleets[1].answers))
	row("Peak memory, MiB", fleets[0].peakMiB(), fleets[1].peakMiB())
	return profilePush(ctx, s.profiles, fleets)
}

// profilePush profiles one more push to each fleet, so that the profiler costs the measured pushes nothing.
func profilePush(ctx context.Context, dir string, fleets []*fleetUnderTest) error {
	if dir == "" {
		return nil
	}
	for _, f := range fleets {
		saved := saveProfiles(ctx, dir, []*hub{f.hub})
		rollout, err := f.pushApp(ctx, 0, "profiled")
		err = errors.Join(err, f.awaitRollout(ctx, rollout), saved())
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *fleetUnderTest) cli(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, f.binary, append([]string{"fleet"}, args...)...)
	cmd.Env = append(os.Environ(), "ATOLL_FLEET_KUBECONFIG="+filepath.Join(f.dataDir(), "admin.kubeconfig"))
	var problems bytes.Buffer
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("atoll fleet %s: %w\n%s", args[0], err, problems.String())
	}
	return strings.TrimSpace(string(out)), nil
}

// open releases all apps, and enrols the sites.
func (f *fleetUnderTest) open(ctx context.Context, s settings, simulations *sync.WaitGroup) error {
	if err := errors.Join(os.MkdirAll(f.dir, 0o700), f.start(ctx)); err != nil {
		return err
	}
	token, err := f.cli(ctx, "user", "create", "bench", "--group", "system:masters")
	file := "fleet: 1\nteams:\n"
	for app := range f.teams {
		file += fmt.Sprintf("  %s: {namespaces: [%[1]s], quota: {requests.cpu: \"1\", limits.memory: 1Gi}}\n", appName(app))
	}
	errs := []error{err, os.WriteFile(f.tokenFile(), []byte(token), 0o600), f.write("fleet.yaml", file)}
	for app := f.teams; app < s.apps; app++ {
		errs = append(errs, f.writeApp(f.hub, app, "v1"))
	}
	if f.variables {
		errs = append(errs, f.writeVariables(ctx, s))
	}
	if s.variables { // a site that is already declared could not enrol with a group's token
		errs = append(errs, f.enrol(ctx, s, simulations))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	rollout, err := f.pushApp(ctx, s.apps-1, "v1")
	if err == nil {
		_, err = f.cli(ctx, "rollout", "show", "--wait", rollout)
	}
	for app := 0; app < f.teams && err == nil; app++ {
		rollout, err = f.pushApp(ctx, app, "v1")
	}
	if err == nil && f.sites == nil {
		err = f.enrol(ctx, s, simulations)
	}
	if err != nil {
		return err
	}
	err = f.awaitRollout(ctx, rollout)
	if err != nil {
		return err
	}
	return f.startRollouts(ctx, s)
}

// enrol returns when all simulated sites are connected.
func (f *fleetUnderTest) enrol(ctx context.Context, s settings, simulations *sync.WaitGroup) error {
	roots, err := os.ReadFile(filepath.Join(f.dataDir(), "server", "tls", "server-ca.crt"))
	if err != nil {
		return err
	}
	f.sites, err = sim.New(sim.Config{
		Hub: "https://" + f.address, Roots: roots, Sites: s.sites, Name: "shop", PerSecond: 100, Healthy: 200 * time.Millisecond, Log: slog.New(slog.DiscardHandler),
		Tokens: func(ctx context.Context, uses int) (string, error) {
			return f.cli(ctx, "token", "create", "--servers", "0", "--uses", fmt.Sprint(uses))
		},
	})
	if err != nil {
		return err
	}
	simulations.Go(func() {
		if err := f.sites.Run(ctx); err != nil && ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "simulate sites:", err)
		}
	})
	for figures := f.sites.Figures(); figures.Online < int64(s.sites); figures = f.sites.Figures() {
		if figures.Failed > 0 || !retry.Sleep(ctx, time.Second) {
			return errors.Join(fmt.Errorf("the sites do not connect: %+v", figures), ctx.Err())
		}
	}
	return nil
}

// writeApp adds to the usual app what the Pod Security level of a team's namespace demands.
func (f *fleetUnderTest) writeApp(to *hub, app int, version string) error {
	const restricted = "        securityContext: {runAsNonRoot: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}\n"
	objects := strings.Replace(gauge.App(appName(app), version, 2), "        ports:", restricted+"        ports:", 1)
	settings := "namespace: " + appName(app) + "\n"
	if f.variables {
		declared, _ := gauge.AppVariables(app, appName(app))
		settings += declared
	}
	if version == bakingVersion {
		settings += "strategy: {waves: [{percent: 1, bake: 24h}]}\n"
	}
	return errors.Join(to.write("apps/"+appName(app)+"/app.yaml", settings), to.write(appFile(app), objects))
}

// pushApp releases a new image of one app from the repository that has the app.
func (f *fleetUnderTest) pushApp(ctx context.Context, app int, version string) (rollout string, err error) {
	work, remote := f.hub, f.remote()
	if app < f.teams {
		work, remote = &hub{dir: filepath.Join(f.dir, appName(app))}, strings.TrimSuffix(remote, "fleet")+appName(app)
	}
	err = errors.Join(f.writeApp(work, app, version), os.WriteFile(work.tokenFile(), []byte(f.token()), 0o600), work.git(ctx, "init", "-q", "-b", "main"),
		work.git(ctx, "add", "-A"), work.git(ctx, "commit", "-q", "-m", version), work.git(ctx, "push", "-q", remote, "main"))
	f.releases++
	if rollout = fmt.Sprintf("r-%06d", f.releases); app < f.teams {
		rollout += "-" + appName(app)
	}
	return rollout, err
}

// awaitRollout returns when all sites are healthy with a rollout, and the hub has finished with their reports.
func (f *fleetUnderTest) awaitRollout(ctx context.Context, name string) error {
	_, err := f.cli(ctx, "rollout", "show", "--wait", "--timeout", "10m", name)
	return errors.Join(err, f.awaitQuiet(ctx))
}
