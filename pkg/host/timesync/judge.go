package timesync

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"
)

// Sample is what one source says.
type Sample struct {
	Source string
	Offset time.Duration // to be added to this machine's clock
	Bound  time.Duration // the source's own clock is at Offset, give or take this
	NTP    bool          // an NTP server, which says that it is synchronised
	Kept   bool          // another node whose clock something keeps right
	Member bool          // another node that belongs to a site
}

// Local is this machine.
type Local struct {
	Now          time.Time
	Built        time.Time // zero: not known
	Synchronised bool      // a time service of the host keeps the clock
	Blank        bool      // this node belongs to no site yet
}

// Settings of Judge.
type Settings struct {
	SlewOver time.Duration // an offset that is surely larger is corrected bit by bit
	StepOver time.Duration // one that is surely larger at once
	TellOver time.Duration // one that is surely larger is told, where it cannot be corrected
	FarOver  time.Duration // one that is surely larger is corrected only by sources that are above suspicion
	Loose    time.Duration // how far clocks may be apart that nothing keeps, and still agree
	Ahead    time.Duration // a time that is so long after the build is beyond belief
	Behind   time.Duration // so long before it may be, for time zones of build machines
}

// DefaultSettings keeps servers of a site so near to one another that each takes the tokens of pods that another has made: a minute is too much for them.
// From a day on package pki calls a clock wrong.
func DefaultSettings() Settings {
	return Settings{
		SlewOver: 200 * time.Millisecond, StepOver: 15 * time.Second, TellOver: 30 * time.Second, FarOver: 24 * time.Hour, Loose: 5 * time.Minute,
		Ahead: 10 * 365 * 24 * time.Hour, Behind: 24 * time.Hour,
	}
}

// Action is what to do about the clock.
type Action string

// The actions.
const (
	Leave Action = "leave" // it is right, or nothing is known, or it is the host's business
	Tell  Action = "tell"  // a person should look
	Slew  Action = "slew"  // have it run faster or slower until it is right
	Step  Action = "step"  // set it now
)

// Verdict is what the samples say together.
type Verdict struct {
	Action   Action
	Known    bool          // there is an estimate
	Kept     bool          // it rests on clocks that something keeps right
	Offset   time.Duration // to be added to the clock
	Bound    time.Duration // give or take
	Agree    []string      // sources that the estimate rests on
	Disagree []string      // others, whose clocks are wrong
	Why      string
}

// Judge estimates by how much the clock is off, and decides.
//
// Sources whose time is impossible (before this program was built, or ten years after) do not count. Those that are kept right outweigh all that are
// not, and more than half of them must agree. Where nothing is kept right, the site goes by the clock in the middle, this one included.
func (s Settings) Judge(local Local, samples []Sample) Verdict {
	possible := func(t time.Time) bool {
		return local.Built.IsZero() || (!t.Before(local.Built.Add(-s.Behind)) && !t.After(local.Built.Add(s.Ahead)))
	}
	var good, loose, bad []Sample
	for _, x := range samples {
		switch {
		case x.Bound < 0 || !possible(local.Now.Add(x.Offset)):
			bad = append(bad, x)
		case x.NTP || x.Kept:
			good = append(good, x)
		default:
			loose = append(loose, x)
		}
	}
	own := possible(local.Now)
	if local.Blank && slices.ContainsFunc(loose, func(x Sample) bool { return x.Member }) {
		own = false // the site was here first
		loose = slices.DeleteFunc(loose, func(x Sample) bool {
			if !x.Member {
				bad = append(bad, x)
			}
			return !x.Member
		})
	}
	voters, kept := good, true
	var v Verdict
	if len(good) > 0 {
		v = agreement(good)
	} else {
		voters, kept = loose, false
		v = s.middle(loose, own)
	}
	v.Kept = v.Known && kept
	for _, x := range bad {
		v.Disagree = append(v.Disagree, x.Source)
	}
	slices.Sort(v.Disagree)
	v.Action = Leave
	if !v.Known {
		switch {
		case len(voters) > 1:
			v.Action, v.Why = Tell, "the sources of time contradict one another"
		case len(voters) == 1:
			v.Action, v.Why = Tell, fmt.Sprintf("the clocks of this machine and of %s are %s apart, and no time source says which is right", voters[0].Source, span(voters[0].Offset))
		}
		return v
	}
	// Whoever may set this clock far: an NTP server; two that are kept right; or any, if this clock says the impossible or is new to the site.
	trusted := slices.ContainsFunc(voters, func(x Sample) bool { return x.NTP && slices.Contains(v.Agree, x.Source) }) ||
		(kept && len(v.Agree) >= 2) || !own
	switch off := surely(v); {
	case off <= s.SlewOver:
	case local.Synchronised:
		if off > s.TellOver {
			v.Action, v.Why = Tell, fmt.Sprintf("the time service of this machine keeps its clock %s away from that of %s", span(v.Offset), list(v.Agree))
		}
	case off > s.FarOver && !trusted:
		v.Action, v.Why = Tell, fmt.Sprintf("the clock is off by %s by %s, and nothing on this machine keeps it", span(v.Offset), list(v.Agree))
	case off > s.StepOver:
		v.Action, v.Why = Step, fmt.Sprintf("off by %s by %s", span(v.Offset), list(v.Agree))
	default:
		v.Action, v.Why = Slew, fmt.Sprintf("off by %s by %s", v.Offset.Abs().Round(time.Millisecond), list(v.Agree))
	}
	return v
}

// middle finds the clock in the middle of those that nothing keeps; own says that this machine's is one of them. Of two in the middle that are not far
// apart it takes the later one: time that goes backwards does harm. Not known if they are far apart.
func (s Settings) middle(samples []Sample, own bool) (v Verdict) {
	clocks := slices.Clone(samples)
	if own {
		clocks = append(clocks, Sample{})
	}
	if len(samples) > 0 {
		slices.SortFunc(clocks, func(a, b Sample) int { return cmp.Compare(a.Offset, b.Offset) })
		low, high := clocks[(len(clocks)-1)/2], clocks[len(clocks)/2]
		v.Known, v.Offset, v.Bound = high.Offset-low.Offset <= s.Loose, high.Offset, high.Bound
	}
	for _, x := range samples {
		if v.Known && (x.Offset-v.Offset).Abs() <= s.Loose {
			v.Agree = append(v.Agree, x.Source)
		} else {
			v.Disagree = append(v.Disagree, x.Source)
		}
	}
	slices.Sort(v.Agree)
	return v
}

// surely is by how much the clock is off at least.
func surely(v Verdict) time.Duration { return max(v.Offset.Abs()-v.Bound, 0) }

// agreement finds the offset that most samples allow (Marzullo's algorithm): known if they are more than half.
func agreement(samples []Sample) (v Verdict) {
	type edge struct {
		at    time.Duration
		opens int
	}
	var edges []edge
	for _, x := range samples {
		edges = append(edges, edge{x.Offset - x.Bound, 1}, edge{x.Offset + x.Bound, -1})
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(b.opens, a.opens)) })
	var low, high time.Duration
	best, open := 0, 0
	for i, e := range edges {
		if open += e.opens; open > best {
			best, low, high = open, e.at, edges[i+1].at
		}
	}
	if 2*best <= len(samples) {
		for _, x := range samples {
			v.Disagree = append(v.Disagree, x.Source)
		}
		return v
	}
	v.Known, v.Offset, v.Bound = true, low+(high-low)/2, (high-low)/2
	for _, x := range samples {
		if x.Offset-x.Bound <= low && x.Offset+x.Bound >= high {
			v.Agree = append(v.Agree, x.Source)
		} else {
			v.Disagree = append(v.Disagree, x.Source)
		}
	}
	slices.Sort(v.Agree)
	return v
}

func list(names []string) string {
	switch len(names) {
	case 0:
		return "the others"
	case 1:
		return names[0]
	}
	return fmt.Sprintf("%s and %d more", names[0], len(names)-1)
}

// span writes the size of an offset.
func span(d time.Duration) string { return duration.HumanDuration(d.Abs().Round(time.Second)) }
