package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/term"
)

const (
	watchEvery = time.Second
	// startWithin is how long a release that has just been made may have no rollouts yet.
	startWithin = 10 * time.Second
	// failuresInARow end a watch: a hub that is started again is waited for.
	failuresInARow = 30
)

// watchedHub is what a watch reads.
type watchedHub interface {
	Status(ctx context.Context) (hubapi.Status, error)
	Rollout(ctx context.Context, name string) (*api.Rollout, error)
	RolloutFailures(ctx context.Context, name string) (hubapi.RolloutFailures, error)
}

// watchStatus follows the newest release until none of its rollouts can advance without an operator. It returns
// term.ErrProblems when a rollout is not done.
func watchStatus(ctx context.Context, s Streams, format string, h watchedHub) error {
	// A Windows console prints escape sequences literally unless a program enables them.
	inPlace := format == "table" && term.IsTerminal(s.Out) && runtime.GOOS != "windows"
	p := &progress{w: s.Out, format: format, inPlace: inPlace, began: time.Now()}
	return p.watch(ctx, s, h)
}

func (p *progress) watch(ctx context.Context, s Streams, h watchedHub) error {
	failures := 0
	for {
		st, err := h.Status(ctx)
		switch {
		case err == nil:
			failures = 0
			if p.inPlace {
				p.waves.refresh(ctx, h, st)
			}
			if err := p.show(s, st); err != nil {
				return err
			}
			if p.over(st) {
				noteAbsent(s.Err, st)
				return p.end(ctx, s, h, st)
			}
		case ctx.Err() != nil:
			return ctx.Err()
		default:
			if failures++; failures == failuresInARow {
				return err
			}
			if failures == 1 {
				fmt.Fprintf(s.Err, "the hub does not respond, trying again: %v\n", err)
			}
		}
		if !retry.Sleep(ctx, watchEvery) {
			return ctx.Err()
		}
	}
}

// progress shows how far a release is.
type progress struct {
	w       io.Writer
	format  string
	inPlace bool
	began   time.Time
	none    time.Time // since when the newest release, noneOf, is there without rollouts; zero while it has some
	noneOf  string
	last    *hubapi.Status
	sources []hubapi.SourceProblem
	waves   waveChart
	lines   int // that are on the terminal
}

// show prints what changed, or redraws the whole status on a terminal.
func (p *progress) show(s Streams, st hubapi.Status) error {
	if !reflect.DeepEqual(p.sources, st.Sources) {
		p.sources, p.last, p.lines = st.Sources, nil, 0 // the next drawing goes below the warnings
		for _, problem := range st.Sources {
			fmt.Fprintln(s.Err, "Warning:", sourceLine(problem))
		}
	}
	if !p.inPlace && p.last != nil && reflect.DeepEqual(p.last.Releases, st.Releases) && reflect.DeepEqual(p.last.Rollouts, st.Rollouts) && p.last.Newest == st.Newest {
		return nil
	}
	p.last = &st
	if p.format != "table" {
		return printAs(s, p.format, st, nil)
	}
	if !p.inPlace {
		line := progressLine(st)
		for _, r := range unfinished(st) {
			line += "; " + rolloutLine(r)
		}
		_, err := fmt.Fprintf(p.w, "%s  %s\n", time.Now().Format(time.TimeOnly), line)
		return err
	}
	var screen bytes.Buffer
	if p.lines > 0 {
		fmt.Fprintf(&screen, "\x1b[%dA\x1b[J", p.lines) // up, and clear to the end
	}
	var text bytes.Buffer
	n := newestProgress(st)
	fmt.Fprintf(&text, "%s %s %d/%d  %s\n", st.Newest, bar(n.Active, n.Sites), n.Active, n.Sites, time.Since(p.began).Round(time.Second))
	text.WriteString(p.waves.draw(time.Now()))
	// Long lines wrap, and then what is above would not be written over.
	st.Troubles, st.Sources, st.Rollouts = nil, nil, slices.Clone(st.Rollouts)
	for i := range st.Rollouts {
		st.Rollouts[i].Message = ""
	}
	if err := printStatus(&text, st); err != nil {
		return err
	}
	p.lines = strings.Count(text.String(), "\n")
	_, err := printable.Raw(p.w).Write(append(screen.Bytes(), printable.Text(text.String())...))
	return err
}

// over reports whether every rollout has either settled on all reachable sites or waits for an operator.
func (p *progress) over(st hubapi.Status) bool {
	if len(st.Rollouts) == 0 { // none is made yet, or there is no release
		if p.none.IsZero() || p.noneOf != st.Newest {
			p.none, p.noneOf = time.Now(), st.Newest
		}
		return st.Total == 0 || time.Since(p.none) > startWithin
	}
	p.none = time.Time{}
	// A site that enrolled after the push is in no rollout until the hub has assigned it the release.
	unassigned := min(st.Targeted, st.Sites[api.PhaseConnected]) > st.Releases[st.Newest].Sites
	if unassigned && len(unfinished(st)) == 0 && time.Since(p.began) < startWithin {
		return false
	}
	return !slices.ContainsFunc(st.Rollouts, func(r hubapi.Rollout) bool {
		switch r.State {
		case api.RolloutHalted, api.RolloutHeld:
			return false
		case api.RolloutDone, api.RolloutUndone:
			return r.Left > 0
		}
		return true
	})
}

// noteAbsent explains a watch that succeeds although some sites do not run the release.
func noteAbsent(w io.Writer, st hubapi.Status) {
	absent := st.Sites[api.PhaseAway] + st.Sites[api.PhasePending]
	if n := newestProgress(st); absent > 0 && n.Active < n.Sites && len(unfinished(st)) == 0 {
		fmt.Fprintf(w, "sites that are offline (%d) or not enrolled (%d) are not waited for: they get %s when they connect\n",
			st.Sites[api.PhaseAway], st.Sites[api.PhasePending], st.Newest)
	}
}

// end explains the rollouts that are not done. Where scripts may read the standard output, the explanation stays out.
func (p *progress) end(ctx context.Context, s Streams, h watchedHub, st hubapi.Status) error {
	left := unfinished(st)
	if len(left) == 0 {
		return nil
	}
	w := s.Err
	if p.inPlace {
		w = p.w
	}
	if closed := st.Trade[wire.CannotTrade]; closed > 0 {
		// A rollout halts at its first failures, while other sites of the wave may still be rolling back.
		fmt.Fprintf(w, "\n%s cannot trade at this moment. `atoll fleet status` shows whether a rollback has restored sales\n",
			prose.Count(closed, "site"))
	}
	for _, r := range left {
		found, err := h.RolloutFailures(ctx, r.Name)
		if err != nil {
			found.Warnings = []string{fmt.Sprintf("the failures of %s are not shown: %v", r.Name, err)}
		}
		printWarnings(s.Err, found.Warnings)
		fmt.Fprint(w, "\n", explainStop(r, found.Groups))
	}
	return term.ErrProblems
}

const barWidth = 30

func bar(part, of int) string {
	full := 0
	if of > 0 {
		full = part * barWidth / of
	}
	return "[" + strings.Repeat("#", full) + strings.Repeat(".", barWidth-full) + "]"
}
