// Package rolling upgrades the boxes of a site one after the other: servers first, of them the one that leads late and the one that does this work last, then
// agents.
//
// Each box shows by itself that it works with the new program, or goes back (package upgrade); then no further server is touched. What a box runs and what it has
// tried is asked of the box, so all steps may be interrupted, repeated, and taken by several at once. `atoll upgrade` takes them with a file; Controller does so for
// the ClusterVersion of the site, and whichever server leads next goes on, for the one that led is upgraded too.
package rolling

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// Path is where a node is given another program: PUT program, POST begin, GET how it fares. On the status socket it is the node itself,
// and below Path/on/BOX another server of the site, to which the request is passed on. PUT and POST take the SHA-256 of the program as ?sum=,
// POST what tells this upgrade from others as &wish=. 503 means: not now, ask again. 422: that is not the program.
const Path = "/v1-atoll/upgrade"

// Status is the answer to GET.
type Status struct {
	upgrade.Record
	Arch          string `json:"arch"`                    // of its processor, as Go calls it
	Running       string `json:"running"`                 // SHA-256 of the program that runs
	Staged        string `json:"staged,omitempty"`        // of the one that POST begins with
	StagedVersion string `json:"stagedVersion,omitempty"` // as that one says itself
	Kept          string `json:"kept,omitempty"`          // of the one that ran before, with which POST can begin too
	Busy          bool   `json:"busy,omitempty"`          // the node is about to start again
	Healthy       bool   `json:"healthy"`
	Ails          string `json:"ails,omitempty"` // why it is not healthy
}

const (
	poll          = time.Second
	beginWithin   = 10 * time.Minute // for one box, with a slow disk and others that are upgraded first
	upgradeWithin = 6 * time.Minute  // after that, with the time in which it may go back
	tellAfter     = 10 * time.Second // most boxes are done by then
	askWithin     = 5 * time.Second  // a box that may be away
)

// Snapshot is the name under which the site is saved before.
const Snapshot = "before-upgrade"

// Errors that pass only when somebody asks for something else.
var (
	ErrDoesNotWork = errors.New("the new version does not work") // a box has tried it and gone back
	ErrNoProgram   = errors.New("there is no binary for its processor")
)

func noProgram(arch string) error {
	return remedy.Wrap(fmt.Errorf("%w, %s", ErrNoProgram, arch), "give one for that processor, too")
}

// Upgrade is one upgrade of a site, seen from the box on which the work is done.
type Upgrade struct {
	Client *http.Client // reaches the status socket of this box
	// Sums are the SHA-256 of the programs to run, by processor, and Open opens one of them or the download that unpacks itself to it.
	Sums map[string]string
	Open func(ctx context.Context, arch string) (io.ReadCloser, error)
	// Save saves the site before the first server is touched; nil: there is no site here.
	Save func(ctx context.Context) error
	// Check returns nil once the site, whose servers run the new version by then, does with it what it did before; nil: nobody looks.
	Check func(ctx context.Context) error
	// API is that of the site, for its agents; nil: they are left alone.
	API  kubernetes.Interface
	Wish string // tells this upgrade from others, also from earlier ones to the same program
	Say  func(text string)

	gate    *gate
	servers []server
	before  map[server]upgrade.Record // the last upgrade of those that answered when this one began
}

// server is one of the site, or the only box that is to be upgraded.
type server struct{ name, path string }

func (u *Upgrade) say(format string, args ...any) { u.Say(fmt.Sprintf(format, args...)) }

// Find learns which servers there are from what this box reports, and returns how many. It comes first.
func (u *Upgrade) Find(ctx context.Context, report status.Report) int {
	u.remember(ctx, serversOf(report))
	return len(u.servers)
}

// Stage gives this box a program, of that sum unless it is empty.
func (u *Upgrade) Stage(ctx context.Context, sum string) (staged upgrade.Program, err error) {
	err = u.patiently(ctx, "this node", beginWithin, func(ctx context.Context) (err error) {
		staged, err = u.stage(ctx, Path, runtime.GOARCH, sum)
		return err
	})
	if err != nil {
		return staged, fmt.Errorf("check the new version: %w", err)
	}
	return staged, nil
}

// Result is what came of an upgrade.
type Result struct {
	Boxes  int      // that run the new version
	Away   []string // agents that are off, and run it once they are back
	Agents error    // why other agents do not run it
}

// Run does the work. The error is why a server does not run the new version.
func (u *Upgrade) Run(ctx context.Context) (did Result, err error) {
	if err := u.triedElsewhere(ctx); err != nil {
		return did, err
	}
	if u.Save != nil {
		save := func() error { return u.patiently(ctx, "the site is not saved yet", beginWithin, u.save) }
		if err := u.gate.pass(ctx, save); err != nil {
			return did, err
		}
	}
	for _, s := range u.servers {
		if err := u.one(ctx, s); err != nil {
			return did, fmt.Errorf("upgrade %s: %w", s.name, err)
		}
		did.Boxes++
	}
	if u.Check != nil {
		if err := u.Check(ctx); err != nil {
			return did, err
		}
	}
	if u.API == nil {
		return did, nil
	}
	return did, u.agents(ctx, &did)
}

// join upgrades only servers that are new, if there are others and these run the version. After a restore all are new, and run what people have installed.
func (u *Upgrade) join(ctx context.Context, isNew func(server) bool) error {
	if !slices.ContainsFunc(u.servers, func(s server) bool { return !isNew(s) }) {
		return nil
	}
	for _, s := range u.servers {
		if isNew(s) {
			continue
		}
		now, err := u.ask(ctx, s)
		if err != nil {
			return fmt.Errorf("ask %s what it runs: %w", s.name, err)
		}
		if now.Running != u.want(now) {
			return nil
		}
	}
	for _, s := range u.servers {
		if !isNew(s) {
			continue
		}
		if err := u.one(ctx, s); err != nil {
			return fmt.Errorf("upgrade %s: %w", s.name, err)
		}
	}
	return nil
}

// serversOf puts the boxes in order: the one that leads late, the one on which this runs last. One that is silent may be starting: somebody else upgrades it.
func serversOf(report status.Report) []server {
	if len(report.Servers) == 0 {
		return []server{{report.Node, Path}}
	}
	rank := func(s status.Server) int {
		switch {
		case s.Here:
			return 2
		case s.Leader:
			return 1
		}
		return 0
	}
	servers := slices.Clone(report.Servers)
	slices.SortStableFunc(servers, func(a, b status.Server) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
	})
	var out []server
	for _, s := range servers {
		out = append(out, server{s.Name, Path + "/on/" + s.Box})
	}
	return out
}

// want is the sum of the program that a box is to run.
func (u *Upgrade) want(now Status) string { return u.Sums[cmp.Or(now.Arch, runtime.GOARCH)] }

// begun tells whether a server has begun this upgrade, or all run the new version. Few copies are kept, and one from the middle would push out one from before.
func (u *Upgrade) begun(ctx context.Context) bool {
	all := true
	for _, s := range u.servers {
		now, err := u.ask(ctx, s)
		if err == nil && now.Wish != "" && now.Wish == u.Wish {
			return true
		}
		all = all && err == nil && now.Running == u.want(now)
	}
	return all
}

// save saves the site, unless its upgrade has begun. It waits until all servers are well: none begins before, and a copy might be weeks old by then.
func (u *Upgrade) save(ctx context.Context) error {
	if u.begun(ctx) {
		return nil
	}
	if err := u.gate.check(ctx); err != nil {
		return err
	}
	for _, s := range u.servers {
		switch now, err := u.ask(ctx, s); {
		case err != nil:
			return later(fmt.Sprintf("server %s does not answer; if it is gone for good, remove it with `atoll member remove %s`", s.name, s.name))
		case !now.Healthy:
			return later(fmt.Sprintf("server %s is not healthy; `atoll status` on it says why", s.name))
		}
	}
	if err := u.Save(ctx); err != nil {
		var now Status
		if u.call(ctx, http.MethodGet, Path, nil, &now) != nil || now.Busy || now.State == upgrade.Trying { // for somebody else
			return later("this node is being upgraded")
		}
		return fmt.Errorf("save the site before the upgrade: %w", err)
	}
	u.say("the site is saved")
	return nil
}

// later is an answer that may be another one in a moment, and why, if a person may want to know.
type later string

func (l later) Error() string { return cmp.Or(string(l), "it does not answer") }

// patiently calls do until it returns something else than later, and says what it waits for.
func (u *Upgrade) patiently(ctx context.Context, name string, within time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for said := later(""); ; {
		err := do(ctx)
		var why later
		if !errors.As(err, &why) {
			return err
		}
		if why != said && why != "" {
			u.say("%s: %s", name, why)
			said = why
		}
		select {
		case <-time.After(poll + rand.N(poll)): // two that hinder each other do not go on doing so
		case <-ctx.Done():
			return remedy.Wrap(fmt.Errorf("it took longer than %s: %w", within, err), "run `atoll status` on that node; no further one was touched")
		}
	}
}

// one upgrades one box and returns when it is healthy.
func (u *Upgrade) one(ctx context.Context, s server) error {
	already := false
	if err := u.gate.pass(ctx, func() error {
		return u.patiently(ctx, s.name, beginWithin, func(ctx context.Context) (err error) {
			already, err = u.begin(ctx, s)
			return err
		})
	}); err != nil {
		return err
	}
	if already {
		u.say("%s runs it already", s.name)
		return nil
	}
	began := time.Now()
	if err := u.patiently(ctx, s.name, upgradeWithin, func(ctx context.Context) error {
		err := u.became(ctx, s)
		if errors.As(err, new(later)) && time.Since(began) < tellAfter {
			return later("")
		}
		return err
	}); err != nil {
		return err
	}
	u.say("%s runs it and is healthy", s.name)
	return nil
}

// begin has a box try the new version, unless it runs it already. Somebody else may have begun the same.
func (u *Upgrade) begin(ctx context.Context, s server) (already bool, err error) {
	var now Status
	if err := u.call(ctx, http.MethodGet, s.path, nil, &now); err != nil {
		return false, err
	}
	sum := u.want(now)
	switch {
	case sum == "":
		return false, noProgram(now.Arch)
	case now.State == upgrade.Trying && now.To == sum:
		return false, nil
	case now.State == upgrade.Trying, now.Busy:
		return false, later("it is being upgraded")
	case now.Running == sum:
		return true, nil
	case !now.Healthy:
		return false, later("it is not healthy; `atoll status` on it says why")
	}
	if now.Staged != sum && now.Kept != sum {
		if _, err := u.stage(ctx, s.path, cmp.Or(now.Arch, runtime.GOARCH), sum); err != nil {
			return false, err
		}
	}
	if err := u.triedElsewhere(ctx); err != nil {
		return false, err
	}
	if err := u.gate.check(ctx); err != nil {
		return false, err
	}
	return false, u.call(ctx, http.MethodPost, s.path+"?sum="+sum+"&wish="+url.QueryEscape(u.Wish), nil, &now)
}

// remember keeps what the last upgrade of each server was, so that one that comes after it can be told from it.
func (u *Upgrade) remember(ctx context.Context, servers []server) {
	u.servers, u.before = servers, map[server]upgrade.Record{}
	for _, s := range servers {
		if now, err := u.ask(ctx, s); err == nil {
			u.before[s] = now.Record
		}
	}
}

// triedElsewhere returns an error when the new version has not worked on a box since this upgrade began: somebody else has tried it there, or this one has, before
// another server took over.
func (u *Upgrade) triedElsewhere(ctx context.Context) error {
	for _, s := range u.servers {
		now, err := u.ask(ctx, s)
		if err != nil || now.State != upgrade.Failed || now.To != u.want(now) { // while one is silent, no other one begins
			continue
		}
		before, known := u.before[s]
		old := before.State == upgrade.Failed && before.Began.Equal(now.Began)
		if !known { // it was silent then
			old = earlier(now.Wish, u.Wish)
		}
		if now.Wish == u.Wish || !old {
			return doesNotWork("on "+s.name, now)
		}
	}
	return nil
}

// wishOf tells an upgrade to what a ClusterVersion names from those to what it named before.
func wishOf(v *ClusterVersion) string { return fmt.Sprintf("%s-%d", v.UID, v.Generation) }

// earlier tells whether one wish is of the same ClusterVersion as another, when that named something else.
func earlier(one, other string) bool {
	a, b := strings.LastIndexByte(one, '-'), strings.LastIndexByte(other, '-')
	return one != other && a > 0 && b > 0 && one[:a] == other[:b]
}

func (u *Upgrade) ask(ctx context.Context, s server) (now Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	err = u.call(ctx, http.MethodGet, s.path, nil, &now)
	return now, err
}

func doesNotWork(where string, now Status) error {
	return remedy.Wrap(fmt.Errorf("%w %s, and the node is back on the one before: %s", ErrDoesNotWork, where, now.Why), "check the log of that node; no further node was touched")
}

// became returns nil when the new version has shown on a box that it works.
func (u *Upgrade) became(ctx context.Context, s server) error {
	var now Status
	switch err := u.call(ctx, http.MethodGet, s.path, nil, &now); {
	case err != nil:
		return later("it is starting")
	case now.Running == u.want(now) && now.State != upgrade.Trying:
		return nil
	case now.State == upgrade.Failed:
		return doesNotWork("there", now)
	case now.Ails != "":
		return later("it is not healthy yet: " + now.Ails)
	}
	return later("it tries the new version")
}

// stage gives a box the new version, whose sum is known unless it is the first.
func (u *Upgrade) stage(ctx context.Context, path, arch, sum string) (staged upgrade.Program, err error) {
	in, err := u.Open(ctx, arch)
	if err != nil {
		return staged, err
	}
	defer in.Close()
	err = u.call(ctx, http.MethodPut, path+"?sum="+sum, in, &staged)
	return staged, err
}

// call asks the node on this machine, which passes on what is for another box.
func (u *Upgrade) call(ctx context.Context, method, path string, body io.Reader, answer any) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://atoll"+path, body)
	if err != nil {
		return err
	}
	response, err := u.Client.Do(request)
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err
	}
	for _, gone := range []error{syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE, syscall.ENOENT, io.EOF} { // this box is starting, or did not read all
		if errors.Is(err, gone) {
			return later("")
		}
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	text = bytes.TrimSpace(text)
	switch response.StatusCode {
	case http.StatusOK:
		return json.Unmarshal(text, answer)
	case http.StatusServiceUnavailable, http.StatusBadGateway:
		if json.Valid(text) { // not from the part that upgrades, which answers in words
			return later("it is starting")
		}
		return later(text)
	case http.StatusUnprocessableEntity:
		return said{string(text), upgrade.ErrNotIt}
	}
	return fmt.Errorf("%s: %s", response.Status, text)
}

// said is an error of another process: its words, and what a caller decides on.
type said struct {
	text string
	is   error
}

func (s said) Error() string { return s.text }
func (s said) Unwrap() error { return s.is }
