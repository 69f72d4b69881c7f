package site_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// idleConnectionIsClosed checks that the agent's proxy closes its connection to a pod before gunicorn would.
func (s *ingressSite) idleConnectionIsClosed(t *testing.T) {
	connections := func() (count int) {
		for line := range strings.Lines(try(t, s.agent, "cat", "/proc/net/tcp")) {
			const podPort, established = ":1F90", "01"
			fields := strings.Fields(line)
			if len(fields) > 3 && strings.HasSuffix(fields[2], podPort) && fields[3] == established {
				count++
			}
		}
		return count
	}
	eventually(t, 60*time.Second, "a connection that is kept, and closed within 2 s", func(context.Context) error {
		s.awaitAnswer(t, s.agent.Address(), "http://till.shop.test/", "hello from web-")
		keepAlive := time.After(1800 * time.Millisecond)
		before := connections()
		<-keepAlive
		after := connections()
		if before == 0 || after != 0 { // the kubelet's probes use the same port
			return fmt.Errorf("%d connections after the answer, and %d later", before, after)
		}
		return nil
	})
}
