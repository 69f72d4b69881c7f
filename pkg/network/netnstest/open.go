package netnstest

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Of returns the path of a process's network namespace.
func Of(pid int) string { return fmt.Sprintf("/proc/%d/ns/net", pid) }

// Open calls open, such as net.Listen or net.Dial, in an existing network namespace. The socket stays there.
func Open[T any](path string, open func(network, address string) (T, error), network, address string) (socket T, err error) {
	err = onThread(func() error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(unix.Setns(int(f.Fd()), unix.CLONE_NEWNET), f.Close()); err != nil {
			return err
		}
		socket, err = open(network, address)
		return err
	})
	return socket, err
}
