package postgrestest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// BehindPgBouncer starts a PgBouncer with these settings in front of the server, and returns a database's URL there.
func (s *Server) BehindPgBouncer(t *testing.T, database string, settings ...string) string {
	t.Helper()
	const binary = "/usr/sbin/pgbouncer"
	if _, err := os.Stat(binary); err != nil {
		t.Skip("needs PgBouncer, which scripts/deps soak installs for runs with ATOLL_SOAK")
	}
	port := int(porttest.Reserve(t).Port())
	config, users := filepath.Join(s.dir, fmt.Sprintf("pgbouncer-%d.ini", port)), filepath.Join(s.dir, "users.txt")
	text := fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = trust
auth_file = %s
%s
`, s.port, port, users, strings.Join(settings, "\n"))
	for name, content := range map[string]string{config: text, users: `"atoll" ""` + "\n"} {
		checktest.NoError(t, os.WriteFile(name, []byte(content), 0o644))
	}
	bouncer := exec.Command(binary, config)
	bouncer.SysProcAttr, bouncer.Dir = s.attr, s.dir
	checktest.NoError(t, bouncer.Start())
	t.Cleanup(func() {
		_ = bouncer.Process.Kill()
		_ = bouncer.Wait()
	})
	s.await(t, port)
	return urlAt(port, database)
}
