package modbus

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestFrames(t *testing.T) {
	read := request{[]byte{3, 0, 0, 0, 1}, []byte{3, 2}, 4}
	answer := []byte{3, 2, 0xff, 0x4c}
	for framing, want := range map[Framing]string{
		TCP: "\x00\x07\x00\x00\x00\x06\x01\x03\x00\x00\x00\x01", RTU: "\x01\x03\x00\x00\x00\x01\x84\x0a", ASCII: ":010300000001FB\r\n",
	} {
		if got := framing.Wrap(7, 1, read.pdu); string(got) != want {
			t.Errorf("%s: the request is %q", framing, got)
		}
		frame := framing.Wrap(7, 1, answer)
		before := want + "\x00" + string(framing.Wrap(7, 2, []byte{3, 2, 0, 9})) // an echo, noise and another unit
		if got := framing.find(append([]byte(before), frame...), 7, 1, read); !bytes.Equal(got, answer) {
			t.Errorf("%s: found %x", framing, got)
		}
		for i := range frame {
			damaged := bytes.Clone(frame)
			damaged[i] ^= 1
			if framing.find(frame[:i], 7, 1, read) != nil || ((framing != TCP || i < 9) && framing.find(damaged, 7, 1, read) != nil) {
				t.Errorf("%s: a frame passes that is cut or damaged at byte %d", framing, i)
			}
		}
	}
}

func FuzzAnswers(f *testing.F) {
	f.Add([]byte(":01830275\r\n\x01\x03\x02"))
	f.Fuzz(func(t *testing.T, received []byte) {
		for _, framing := range []Framing{TCP, RTU, ASCII} {
			pdu := framing.find(received, 0, 1, request{[]byte{3}, []byte{3, 2}, 4})
			if pdu != nil && len(pdu) != map[byte]int{3: 4, 0x83: 2}[pdu[0]] {
				t.Errorf("%s: found %x", framing, pdu)
			}
		}
	})
}

func TestOnlySerialPortsAreOpened(t *testing.T) {
	for _, path := range []string{"/dev/null", t.TempDir()} {
		if _, err := Open(t.Context(), Line{Network: "serial", Address: path}); err == nil || !strings.Contains(err.Error(), "not a serial port") {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestSerialPortWithManyOpenFiles(t *testing.T) {
	open := func(path string) *os.File {
		f := checktest.Must(os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY, 0))
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	for range 1100 {
		open(os.DevNull)
	}
	device := open("/dev/ptmx")
	checktest.NoError(t, unix.IoctlSetPointerInt(int(device.Fd()), unix.TIOCSPTLCK, 0))
	path := fmt.Sprint("/dev/pts/", checktest.Must(unix.IoctlGetInt(int(device.Fd()), unix.TIOCGPTN)))
	u := Unit{Line: Line{Network: "serial", Address: path, BaudRate: 9600, DataBits: 8}, Framing: RTU, ID: 1, Timeout: time.Minute}
	c := NewClient(Open)
	defer c.Close()
	c.settled = true
	checktest.NoError(t, c.prepare(t.Context(), u))
	checktest.Must(device.Write(RTU.Wrap(0, 1, []byte{3, 2, 9, 9}))) // waits in the port, and answers nothing
	go func() {
		if _, err := io.ReadFull(device, make([]byte, 8)); err == nil {
			_, _ = device.Write(RTU.Wrap(0, 1, []byte{3, 2, '\r', 0x13})) // bytes that only raw mode passes
		}
	}()
	if got, err := c.Read(t.Context(), u, Range{HoldingRegisters, 20, 1}); err != nil || string(got) != "\r\x13" {
		t.Errorf("read %x, %v", got, err)
	}
}
