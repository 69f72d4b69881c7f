package supervisor_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/ingress/supervisor"
)

func countsOutlastProcesses(t *testing.T, n *node) {
	var since time.Time
	counted := func(s *supervisor.Supervisor, want uint64) {
		t.Helper()
		eventually(t, fmt.Sprint(want, " requests"), func() bool {
			counts, known := s.Requests()
			if !known || (len(counts) == 0 && since.IsZero()) {
				return false
			}
			if since.IsZero() {
				since = counts[0].Since
			}
			if len(counts) != 1 || !counts[0].Since.Equal(since) || counts[0].Requests[traffic.Success] < want-1 {
				t.Fatalf("the counts have begun again: %+v", counts)
			}
			return counts[0].Requests[traffic.Success] == want
		})
	}
	s := n.start("v1")
	n.serve(s)
	counted(s, 1)

	pid := n.onlyProxy()
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "the proxy has ended", func() bool { return n.proxies()[pid] == "" })
	check(t, n.post(oneShot()))
	counted(s, 2)

	for i, version := range []string{"v1", "v2"} { // a restart of atoll, and an upgrade
		n.stop()
		check(t, n.post(oneShot()))
		s = n.start(version)
		counted(s, uint64(3+i))
	}
	n.onlyProxy()
	check(t, n.post(oneShot()))
	counted(s, 5)
}

func failureLog(t *testing.T, n *node) {
	n.table.Listeners[0].Hosts[0].Rules[0].Status = http.StatusServiceUnavailable
	s := n.start("v1")
	s.Apply(n.table)
	n.awaitServing(s)
	if n.post(oneShot()) == nil {
		t.Fatal("the request has not failed")
	}
	eventually(t, "failed.log has the request", func() bool {
		data, _ := os.ReadFile(filepath.Join(n.dir, "failed.log"))
		return bytes.Contains(data, []byte(`"status":503`))
	})
}
