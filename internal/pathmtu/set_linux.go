package pathmtu

import "syscall"

func (m MSS) set(fd uintptr) {
	_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, int(m)) // most paths work without
}
