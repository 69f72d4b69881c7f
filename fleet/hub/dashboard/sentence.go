package dashboard

import (
	"fmt"
	"strings"
	"time"
)

// Part is a piece of a sentence with the tone in which it is shown.
type Part struct {
	Text string `json:"text"`
	Tone string `json:"tone,omitempty"` // good, busy, bad, away, lost, back, short, name
}

// Tones of a Part.
const (
	toneGood  = "good"
	toneBusy  = "busy"
	toneBad   = "bad"
	toneAway  = "away"
	toneLost  = "lost"
	toneBack  = "back"
	toneShort = "short"
	toneName  = "name"
)

const neverConnected = "never connected"

// clauses are the healths in the order in which they need a person, in the words of the pages: a number that stands in two places is the
// same number.
var clauses = []struct {
	health     Health
	text, tone string
}{
	{Failing, "failing", toneBad}, {Lost, "offline too long", toneLost}, {Short, "at risk", toneShort}, {Away, "offline", toneAway},
	{RolledBack, "rolled back", toneBack}, {Changing, "changing", toneBusy}, {Never, neverConnected, ""}, {Revoked, "revoked", ""},
}

// Sentence says in one true sentence how the fleet is, the worst first. It is read from across a room: while something is wrong, it tells
// that and nothing else.
func Sentence(t Totals) []Part { return sentenceOf(t, false) }

// sentenceOf calls no site healthy while alerts fire, and returns nothing if there is nothing else to say.
func sentenceOf(t Totals, alerts bool) []Part {
	n := t.ByHealth
	switch {
	case t.Sites == 0:
		return []Part{{Text: "There are no sites yet."}}
	case n[Healthy] == t.Sites && alerts:
		return nil
	case n[Healthy] == t.Sites && t.Sites == 1:
		return []Part{{"The one site is healthy", toneGood}, {Text: "."}}
	case n[Healthy] == t.Sites:
		return []Part{{"All " + thousands(t.Sites) + " sites are healthy", toneGood}, {Text: "."}}
	}
	var parts []Part
	say := func(count int, text, tone string) {
		switch {
		case count == 0:
		case len(parts) == 0 && text == neverConnected:
			has := map[bool]string{true: " has ", false: " have "}[count == 1]
			parts = append(parts, Part{Text: thousands(count) + " of " + plural(t.Sites, "site") + has + text})
		case t.Sites == 1:
			parts = append(parts, Part{Text: "The one site is "}, Part{text, tone})
		case len(parts) == 0:
			parts = append(parts, Part{thousands(count), tone}, Part{Text: " of " + plural(t.Sites, "site") + " " + are(count) + " "}, Part{text, tone})
		default:
			parts = append(parts, Part{Text: ", "}, Part{thousands(count) + " " + text, tone})
		}
	}
	wrong := n[Failing]+n[Lost]+n[Short]+n[Away] > 0
	if !wrong && !alerts {
		say(n[Healthy], "healthy", toneGood)
	}
	n[Changing] -= t.NoRelease
	for _, c := range clauses {
		if !wrong || c.health == Failing || c.health == Lost || c.health == Short || c.health == Away {
			say(n[c.health], c.text, c.tone)
		}
	}
	if !wrong {
		say(t.NoRelease, "waiting for a first release", toneBusy)
	}
	return append(parts, Part{Text: "."})
}

// sentence is Sentence, except soon after the hub has started: that it has lost its sites by that is no news of theirs. It is called with mu held.
func (f *Fleet) sentence(v *Viewer, t Totals, alerts bool, now time.Time) []Part {
	lost := 0
	if now.Sub(f.began) < comesBack {
		for _, r := range f.rows {
			if r.health == Away && !r.site.Since.Before(f.began) && v.sees(r.site.Labels) {
				lost++
			}
		}
	}
	if lost == 0 {
		return sentenceOf(t, alerts)
	}
	n := t.ByHealth
	there := t.Sites - n[Away] - n[Lost] - n[Never] - n[Revoked]
	return []Part{{Text: "The hub has just started: "}, {thousands(there), toneBusy}, {Text: " of " + plural(there+lost, "site") + " " + are(there) + " back."}}
}

// News says how the rollout is that most needs a person; nothing when none is under way. rollouts are in the order of their importance.
func News(rollouts []Rollout, now time.Time) []Part {
	for i := range rollouts {
		if rollouts[i].over() {
			continue
		}
		parts := way(&rollouts[i], now)
		if more := under(rollouts[i+1:]); more > 0 {
			parts = append(parts, Part{Text: "; " + thousands(more) + " more under way"})
		}
		return append(parts, Part{Text: "."})
	}
	return nil
}

func under(rollouts []Rollout) (n int) {
	for i := range rollouts {
		if !rollouts[i].over() {
			n++
		}
	}
	return n
}

// way says how far a rollout is.
func way(r *Rollout, now time.Time) []Part {
	where := ""
	if len(r.Waves) > 1 {
		where = fmt.Sprintf(" in wave %d of %d", min(r.Wave+1, len(r.Waves)), len(r.Waves))
	}
	// A name is a part of its own, so that no line ends within it.
	about := func(parts ...Part) []Part {
		return append([]Part{{Text: "Release "}, {r.Release, toneName}, {Text: " "}}, parts...)
	}
	switch r.State {
	case StateHalted:
		return about(Part{"has halted", toneBad}, Part{Text: where + " after " + plural(r.Failures, "failure")})
	case StateHeld:
		text := where
		if r.Reason != "" {
			text += ", reason: " + r.Reason
		}
		return about(Part{"is on hold", toneBusy}, Part{Text: text})
	case StateAwaitingApproval:
		return about(Part{"waits for approval", toneBusy}, Part{Text: where})
	case StateBaking:
		text := where
		if r.Wave >= 0 && r.Wave < len(r.Waves) && r.Waves[r.Wave].BakeUntil != nil {
			if left := r.Waves[r.Wave].BakeUntil.Sub(now); left > 0 {
				text += " for another " + Span(left)
			}
		}
		return about(Part{"is baking", toneBusy}, Part{Text: text})
	case StateWaiting:
		return about(Part{"waits for sites", toneBusy}, Part{Text: ": " + r.Message})
	}
	text := where + ": " + thousands(r.Totals.Healthy) + " of " + plural(r.Totals.Sites, "site") + " have it"
	if n := r.Totals.Staged; n > 0 {
		text += ", " + thousands(n) + " staged and waiting"
	}
	return about(Part{"is rolling out", toneBusy}, Part{Text: text})
}

// Text is the sentence without tones.
func Text(parts []Part) string {
	var b strings.Builder
	for _, p := range parts {
		b.WriteString(p.Text)
	}
	return b.String()
}

func are(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return thousands(n) + " " + noun + "s"
}

// thousands writes 12345 as 12,345.
func thousands(n int) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Span writes a duration with its largest unit or two: 3 d, 2 h 10 min, 45 s.
func Span(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d d", d/(24*time.Hour))
	case d >= time.Hour:
		h, m := d/time.Hour, d%time.Hour/time.Minute
		if m == 0 {
			return fmt.Sprintf("%d h", h)
		}
		return fmt.Sprintf("%d h %d min", h, m)
	case d >= time.Minute:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d s", max(d, 0)/time.Second)
}
