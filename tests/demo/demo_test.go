// Package demo_test follows the instructions that `make demo` prints. It needs no root.
package demo_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

// find returns the last group of a pattern that must match.
func find(t *testing.T, text, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("no %q in:\n%s", pattern, text)
	}
	return match[len(match)-1]
}

func TestDemo(t *testing.T) {
	demo := exec.Command("make", "-C", "../..", "demo", "LISTEN=127.0.0.1:0")
	demo.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	output := checktest.Must(demo.StdoutPipe())
	demo.Stderr = demo.Stdout
	checktest.NoError(t, demo.Start())
	var printed, dir string
	defer func() {
		checktest.NoError(t, syscall.Kill(-demo.Process.Pid, syscall.SIGINT)) // as a terminal does
		rest := checktest.Must(io.ReadAll(output))
		t.Logf("%s%v", rest, demo.Wait())
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Ctrl-C leaves %s: %v", dir, err)
		}
		if left := processesIn(dir); len(left) > 0 {
			t.Errorf("Ctrl-C leaves processes: %s", left)
		}
	}()
	for lines := bufio.NewScanner(output); !strings.Contains(printed, "Ctrl-C here") && lines.Scan(); {
		printed += lines.Text() + "\n"
	}
	t.Log(printed)
	dir = find(t, printed, `(?s)SIMULATED.*removes (.+)\.\n`)
	find(t, printed, `100 can trade, 0 at risk, 0 cannot trade, 0 unknown`)
	checkHub(t, printed, dir)

	commands := func(heading string) string { return find(t, printed, heading+`.*:\n((?:  .*\n)+)`) }
	for _, step := range []struct {
		heading, want string
		exitCode      int
	}{
		{"A good push", `100 of 100 sites get something new`, 0},
		{"A bad push", `Cause: +the site could not trade.*simulated.*\n +Sites: +simulated-.*rolled back(?s:.*)Try: .*atoll fleet`, 3},
		{"See for how long", `simulated-`, 0},
		{"Revert", `100 of 100 sites active`, 0},
		{"A typo", `remote rejected.*service\.yaml:\d+.*prots`, 0},
	} {
		shell := exec.Command("sh", "-ec", commands("In a second terminal")+commands(step.heading))
		shell.Dir = t.TempDir()
		out, err := shell.CombinedOutput()
		t.Logf("%s:\n%s", step.heading, out)
		if shell.ProcessState.ExitCode() != step.exitCode {
			t.Fatalf("%s: %v, want exit code %d", step.heading, err, step.exitCode)
		}
		find(t, string(out), step.want)
	}
}

// checkHub signs in to the dashboard, and asks for the binary that a real node would install.
func checkHub(t *testing.T, printed, dir string) {
	t.Helper()
	url, roots := find(t, printed, `Dashboard: (\S+)/`), x509.NewCertPool()
	roots.AppendCertsFromPEM(checktest.Must(os.ReadFile(filepath.Join(dir, "hub/server/tls/server-ca.crt"))))
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	client.Jar = checktest.Must(cookiejar.New(nil))
	body := fmt.Sprintf(`{"token":%q}`, find(t, printed, `Token: +(\S+)`))
	login := checktest.Must(http.NewRequest(http.MethodPost, url+"/ui/login", strings.NewReader(body)))
	login.Header.Set("Origin", url)
	_, err := checktest.Body(client.Do(login))
	checktest.NoError(t, err)
	_, err = checktest.Body(client.Get(url + "/ui/api/sources"))
	checktest.NoError(t, err)
	_, err = checktest.Body(client.Get(url + "/bin/atoll-linux-" + runtime.GOARCH))
	find(t, fmt.Sprint(err), `404.*cannot run a node`)
}

// processesIn lists the processes whose working directory is below dir, as that of all the demo's processes is.
func processesIn(dir string) (found []string) {
	for _, link := range checktest.Must(filepath.Glob("/proc/[0-9]*/cwd")) {
		if target, err := os.Readlink(link); err == nil && dir != "" && strings.HasPrefix(target, dir) {
			found = append(found, link)
		}
	}
	return found
}
