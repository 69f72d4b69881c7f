package cluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
)

// Ports below the range that the kernel gives to outgoing connections: a member that was killed finds its port free when it comes back.
const (
	lowestPort  = 11000
	highestPort = 32000
)

// ports hands out TCP ports. It holds the UDP port of the same number for each, so that no other cluster, of whatever process, takes that of a member that is down.
type ports struct {
	mu   sync.Mutex
	held []net.PacketConn
}

func (p *ports) free() (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range 1000 {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(lowestPort+rand.IntN(highestPort-lowestPort)))
		claim, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		p.held = append(p.held, claim)
		if unused(address) {
			return address, nil
		}
	}
	return "", fmt.Errorf("find a free port between %d and %d", lowestPort, highestPort)
}

func unused(address string) bool {
	syscall.ForkLock.RLock() // a process that is started meanwhile would have the listener for a moment longer
	defer syscall.ForkLock.RUnlock()
	listener, err := net.Listen("tcp", address)
	return err == nil && listener.Close() == nil
}

func (p *ports) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, claim := range p.held {
		_ = claim.Close()
	}
	p.held = nil
}
