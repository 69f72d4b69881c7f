package assignment

// Membership is the stored row that lists a rollout's sites. It is too large for the Rollout object.
type Membership struct {
	Members []string `json:"members"` // in the order in which they are assigned
	Waves   []int    `json:"waves"`   // the number of members in each wave
	Changed []string `json:"changed"`
	// Failed lists, by site, the apps that had already failed there with the very content that the rollout brings.
	// Those failures do not count against the rollout.
	Failed map[string][]string `json:"failed,omitempty"`
	legacyMembership
}

// SetMembers adds the membership row to the rollout.
func (r *Rollout) SetMembers(m Membership) {
	r.continueLegacy(m)
	r.Members, r.KnownFailures = m.Members, m.Failed
	r.Wave, r.Changed = make(map[string]int, len(m.Members)), map[string]bool{}
	for _, app := range m.Changed {
		r.Changed[app] = true
	}
	start := 0
	for wave, size := range m.Waves {
		end := min(start+size, len(m.Members))
		for _, name := range m.Members[start:end] {
			r.Wave[name] = wave
		}
		start = end
	}
}
