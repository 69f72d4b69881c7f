package rollout

// tell chooses the sites that get the release now.
func (l *look) tell() {
	all := func(*Site) bool { return true }
	switch l.st.State {
	case Undone:
		l.choose(len(l.sites), true, all)
	case Done:
		if !l.p.Hold {
			l.choose(l.places(), l.p.Waves[l.st.Wave].AtOnce == 0, all)
			l.queue(l.p.Waves[l.st.Wave].AtOnce == 0, all)
		}
	case Running, Baking, AwaitingApproval, Waiting:
		// Sites of waves that have passed come first: they were away.
		passed := func(s *Site) bool { return s.Wave >= 0 && s.Wave < l.st.Wave }
		current := func(s *Site) bool {
			return s.Wave == l.st.Wave || (s.Wave > l.st.Wave && l.st.Wave == len(l.p.Waves)-1)
		}
		free := l.choose(l.places(), false, passed)
		l.queue(false, passed)
		if !l.cutOff() {
			l.choose(free, false, current)
			l.queue(false, current)
		}
		l.keepToCanaries()
	}
}

// places is how many sites may begin now.
func (l *look) places() int {
	limit := l.p.Waves[l.st.Wave].AtOnce
	if limit == 0 {
		return len(l.sites)
	}
	return max(limit-l.busyAll, 0)
}

// choose takes sites as long as there are places, and returns how many are left. Those that cannot be reached are taken too if away says so.
func (l *look) choose(places int, away bool, which func(*Site) bool) int {
	for i := range l.sites {
		s := &l.sites[i]
		keeps := l.keepsPlace(s)
		if s.Told || s.Held || s.Blocked || s.Queue || (!s.Reachable && !away) || (places <= 0 && !keeps) || !which(s) {
			continue
		}
		l.out = append(l.out, i)
		if !keeps {
			places--
		}
	}
	return places
}
