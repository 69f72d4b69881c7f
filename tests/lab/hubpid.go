package lab

// HubPID is the process that StartHub has started, for benchmarks that read its memory.
func (l *Lab) HubPID() (int, error) {
	r, err := l.record()
	return r.Hub.PID, err
}
