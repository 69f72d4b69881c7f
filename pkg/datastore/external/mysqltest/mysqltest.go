// Package mysqltest runs MariaDB, which speaks MySQL's protocol, for tests.
package mysqltest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
)

const program = "/usr/sbin/mariadbd"

// Start runs a database server of the test's own and returns its endpoint, with the name of a database that has to be made yet. Without the server's
// package, which `scripts/deps soak` installs, the test is skipped.
func Start(t *testing.T, database string) string {
	t.Helper()
	if _, err := os.Stat(program); err != nil {
		t.Skip("needs MariaDB's server: apt-get install mariadb-server-core")
	}
	dir, err := os.MkdirTemp("", "atoll-mysql-") // a test's own folder may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	address := porttest.Reserve(t)
	// It begins with nothing, not even tables of who may do what, so everybody may. As root it runs only when told to.
	server := exec.Command(program, "--no-defaults", "--skip-grant-tables", "--user="+strconv.Itoa(os.Geteuid()), "--datadir="+dir, "--socket="+filepath.Join(dir, "s"),
		"--bind-address=127.0.0.1", "--port="+strconv.Itoa(int(address.Port())), "--innodb-flush-log-at-trx-commit=0")
	server.Stderr, server.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	for deadline := time.Now().Add(30 * time.Second); greets(address.String()) != nil; {
		if time.Now().After(deadline) {
			t.Fatal("MariaDB does not answer within 30 s")
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Sprintf("mysql://root@tcp(%s)/%s", address, database)
}

// greets returns nil if a server says what it is, which it does before it is asked.
func greets(address string) error {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	if n, err := conn.Read(make([]byte, 64)); n < 10 {
		return errors.Join(err, errors.New("no greeting"))
	}
	return nil
}
