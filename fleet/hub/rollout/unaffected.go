package rollout

// hideUnaffected takes the unaffected sites out of the reported counts. It runs after the decision, for which they do
// count: they show that the fleet is reachable when no member of a wave is.
func (l *look) hideUnaffected() {
	n := l.st.Unaffected
	minus := Counts{Sites: -n.Sites, Waiting: -n.Waiting, Changing: -n.Changing, Healthy: -n.Healthy, Unreachable: -n.Unreachable}
	minus.Staging, minus.Staged, minus.Postponed = -n.Staging, -n.Staged, -n.Postponed
	l.st.Later.add(minus)
	l.st.Totals.add(minus)
}
