//go:build !linux

package pathmtu

// set does nothing, because sites run only on Linux.
func (MSS) set(uintptr) {}
