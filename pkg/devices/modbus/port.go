package modbus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Port is a socket or a serial port.
type Port interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}

// Line says what to open. The fields after Address are for serial ports.
type Line struct {
	Network                      string // tcp, udp or serial
	Address                      string // HOST:PORT or a path
	BaudRate, DataBits, StopBits uint
	Parity                       string // none, even or odd
}

// frameGap is the silence that separates RTU frames: at least 3.5 characters of 11 bits.
func (l Line) frameGap() time.Duration {
	return max(5*time.Millisecond, 39*time.Second/time.Duration(cmp.Or(l.BaudRate, 9600)))
}

// Open connects to a line. Serial ports use Go's poller, which unlike select(2) takes descriptors above 1,023.
func Open(ctx context.Context, l Line) (Port, error) {
	if l.Network != "serial" {
		return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, l.Network, l.Address)
	}
	if err := checkSerialPort(l.Address); err != nil {
		return nil, err
	}
	fd, err := unix.Open(l.Address, unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", l.Address, err)
	}
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, l.termios()); err != nil {
		return nil, errors.Join(fmt.Errorf("configure %s: %w", l.Address, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), l.Address), nil
}

// termios returns raw mode without flow control.
func (l Line) termios() *unix.Termios {
	t := &unix.Termios{Iflag: unix.INPCK, Cflag: unix.CREAD | unix.CLOCAL}
	t.Cflag |= map[uint]uint32{
		1200: unix.B1200, 2400: unix.B2400, 4800: unix.B4800, 9600: unix.B9600,
		19200: unix.B19200, 38400: unix.B38400, 57600: unix.B57600, 115200: unix.B115200,
	}[l.BaudRate]
	t.Cflag |= map[uint]uint32{7: unix.CS7, 8: unix.CS8}[l.DataBits]
	t.Cflag |= map[string]uint32{"even": unix.PARENB, "odd": unix.PARENB | unix.PARODD}[l.Parity]
	if l.StopBits == 2 {
		t.Cflag |= unix.CSTOPB
	}
	t.Cc[unix.VMIN] = 1 // with 0, an empty port reads as the end of the file
	return t
}

// discardWaiting empties the kernel's buffer, and fails if the other end has closed. A read with a short deadline would
// not do: on a busy node the deadline can pass before the read starts.
func discardWaiting(port Port) error {
	conn, ok := port.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		var buffer [maxFrameBytes]byte
		for n, reads := 1, 0; n > 0 && reads < 64; reads++ {
			n, err = unix.Read(int(fd), buffer[:])
		}
	})
	if errors.Is(err, unix.EAGAIN) {
		return nil
	}
	return cmp.Or(closed, err, io.EOF)
}

// checkSerialPort keeps a wrong path from being opened: opening /dev/watchdog, for one, would reset the node.
func checkSerialPort(path string) error {
	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	major, minor := unix.Major(stat.Rdev), unix.Minor(stat.Rdev)
	subsystem, _ := os.Readlink(fmt.Sprintf("/sys/dev/char/%d:%d/subsystem", major, minor)) // a pty has none
	if pty := major >= 136 && major <= 143; stat.Mode&unix.S_IFMT != unix.S_IFCHR || (!pty && filepath.Base(subsystem) != "tty") {
		return fmt.Errorf("%s is not a serial port", path)
	}
	return nil
}
