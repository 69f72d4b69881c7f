package alertapi

import "slices"

// Summary counts firing alerts, for the dashboard's header and for `atoll fleet status`.
type Summary struct {
	Firing       int `json:"firing"`
	Critical     int `json:"critical"`
	Acknowledged int `json:"acknowledged"`
	// Recovering counts those of Firing whose problems are all gone, and which only the damping keeps.
	Recovering int `json:"recovering,omitempty"`
	// Severity is the highest among the alerts that nobody has acknowledged.
	Severity string `json:"severity,omitempty"`
	// Halted has the summaries of the alerts about runs and host updates.
	Halted []string `json:"halted,omitempty"`
	// First is the summary of the most urgent other alert. Rollouts are left out, because they have their own lines.
	First string `json:"first,omitempty"`
}

// Summarize takes alerts in the order of a List.
func Summarize(alerts []Alert) (s Summary) {
	var first *Alert
	for i := range alerts {
		a := &alerts[i]
		if len(a.Problems) == a.Count && !slices.ContainsFunc(a.Problems, func(p Problem) bool { return !p.Recovering }) {
			s.Recovering++
		}
		if s.Firing++; a.Severity == Critical {
			s.Critical++
		}
		if a.Acknowledged != nil {
			s.Acknowledged++
		} else if s.Severity != Critical {
			s.Severity = a.Severity
		}
		switch {
		case a.Type == RunHalted, a.Type == HostUpdateHalted:
			s.Halted = append(s.Halted, a.Summary)
		case a.Type == RolloutHalted, a.Type == RolloutAwaitingApproval:
		case first == nil, first.Acknowledged != nil && a.Acknowledged == nil:
			first, s.First = a, a.Summary
		}
	}
	return s
}
