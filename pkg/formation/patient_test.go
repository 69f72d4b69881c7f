package formation_test

import (
	"net"
	"time"
)

// patientListener postpones its connections' read timeouts by an hour. A connection that the server should have closed
// then stays open, so a test needs no stopwatch to tell a close from a timeout.
type patientListener struct{ net.Listener }

func (l patientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return patientConn{conn}, nil
}

type patientConn struct{ net.Conn }

func (c patientConn) SetReadDeadline(at time.Time) error {
	if at.After(time.Now()) { // net/http interrupts a read with a deadline in the past
		at = at.Add(time.Hour)
	}
	return c.Conn.SetReadDeadline(at)
}
